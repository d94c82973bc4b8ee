async fn hourly(redlock: &redquorum::Redlock) -> Result<bool, Box<dyn std::error::Error>> {
    let request = redlock.lock("report").once_per(std::time::Duration::from_secs(3600));
    let ran = request.hold(|_lease| async { println!("building the report") }).await?;
    Ok(ran.is_some())
}

async fn lead(redlock: &redquorum::Redlock) -> Result<(), Box<dyn std::error::Error>> {
    let leadership = redlock.election("scheduler").campaign().await?;
    tokio::select! {
        biased;
        reason = leadership.lost() => return Err(reason.into()),
        () = redlock.shutting_down() => {}
        () = async { println!("scheduling in term {}", leadership.term()) } => {}
    }
    Ok(leadership.resign().await?)
}

async fn enqueue(redlock: &redquorum::Redlock) -> Result<String, Box<dyn std::error::Error>> {
    let guard = redlock.lock("export:7").fenced().await?;
    let ticket = guard.detach(std::time::Duration::from_secs(10)).await?;
    Ok(ticket.to_string()) // put this into the job's message
}

async fn work(redlock: &redquorum::Redlock, ticket: &str) -> Result<(), Box<dyn std::error::Error>> {
    let guard = redlock.resume(&ticket.parse()?).auto_extend().await?;
    println!("exporting with token {:?}", guard.lease().fencing_token());
    guard.release().await?;
    Ok(())
}

async fn free_exports(redlock: &redquorum::Redlock) -> Result<(), redquorum::AdminError> {
    for lock in redlock.list("export:").await? {
        println!("{}: {:?}, {} waiting", lock.resource.escape_ascii(), lock.holders, lock.waiters);
        redlock.unlock(&lock).await?;
    }
    Ok(())
}
