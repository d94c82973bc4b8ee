//! Natural sections that don't compile. `scripts/check-mistakes` checks that
//! `docs/troubleshooting.md` has the compiler's message for each.
//! `tests/compat/frameworks.rs` has the remedies.

use redquorum::{HoldError, LeaseHandle, Redlock};

#[derive(Debug, thiserror::Error)]
enum MyError {
    #[error(transparent)]
    Lock(#[from] HoldError),
}

async fn load() -> Result<u64, MyError> {
    Ok(7)
}

async fn a_body_that_ends_in_ok(redlock: &Redlock) -> anyhow::Result<()> {
    let loading = redlock.lock("a").run(async |_| {
        load().await?;
        Ok(())
    });
    loading.await?;
    Ok(())
}

async fn an_error_of_another_crate(redlock: &Redlock) -> Result<u64, tonic::Status> {
    redlock.lock("a").run(async |_| Ok(7)).await
}

async fn two_question_marks(redlock: &Redlock) -> Result<u64, MyError> {
    Ok(redlock.lock("a").hold(async |_| load().await).await??)
}

async fn passing_on_an_async_closure(redlock: &Redlock, section: impl AsyncFnOnce(LeaseHandle)) {
    redlock.lock("a").hold(section).await.unwrap();
}

async fn a_spawned_section_that_borrows(redlock: &Redlock, text: String) {
    let printing = redlock.lock("a").hold_spawned(async |_| println!("{text}"));
    printing.await.unwrap();
}
