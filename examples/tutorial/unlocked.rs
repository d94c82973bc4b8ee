//! From `docs/tutorial.md`: two processes without a lock lose an update.

fn main() -> anyhow::Result<()> {
    let count: u32 = std::fs::read_to_string("count")?.trim().parse()?;
    println!("read {count}");
    std::thread::sleep(std::time::Duration::from_secs(1));
    std::fs::write("count", (count + 1).to_string())?;
    println!("wrote {}", count + 1);
    Ok(())
}
