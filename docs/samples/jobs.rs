async fn consume(redlock: &redquorum::Redlock, message: &str) -> anyhow::Result<()> {
    let once = redlock.lock(format!("message:{message}")).once("handle", std::time::Duration::from_secs(86_400));
    let outcome = once.until_success().run(async |_run| {
        println!("handling {message}");
        anyhow::Ok(())
    });
    let (redquorum::Outcome::Ran(()) | redquorum::Outcome::AlreadyRan) = outcome.await?;
    println!("acknowledging {message}");
    Ok(())
}

async fn enqueue(redlock: &redquorum::Redlock) -> anyhow::Result<String> {
    let guard = redlock.lock("export:7").fenced().await?;
    let ticket = guard.detach(std::time::Duration::from_secs(3600)).await?;
    Ok(ticket.to_string()) // put this into the job's message
}

async fn work(redlock: &redquorum::Redlock, ticket: &str) -> anyhow::Result<()> {
    let export = redlock.resume(&ticket.parse()?).run(async |lease| {
        println!("exporting with token {:?}", lease.fencing_token());
        Ok(())
    });
    export.await
}

async fn free_exports(redlock: &redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    for lock in redlock.list("export:").await? {
        println!("{}: {:?}, {} waiting", lock.resource.escape_ascii(), lock.holders, lock.waiters);
        redlock.unlock(&lock).await?;
    }
    Ok(())
}
