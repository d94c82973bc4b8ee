//! Prints the masters that a program with only the default features finds in its environment.

fn main() -> anyhow::Result<()> {
    let redlock = redquorum::Builder::from_env()?.build()?;
    println!("{}", Vec::from_iter(redlock.addresses()).join(" "));
    Ok(())
}
