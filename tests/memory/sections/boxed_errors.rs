//! The ways to get at a boxed error.

use redquorum::MemoryMaster;
use tokio::time::timeout;

use super::run_and_hold::request;
use crate::helpers::{masters, redlock};
use crate::support::time::SECOND;

#[tokio::test(start_paused = true)]
async fn the_advised_downcasts_find_each_error() {
    use redquorum::{HoldError, LockError};

    let redlock = redlock(&masters::<3>());
    let _holder = redlock.lock("busy").auto_extend().await.unwrap();
    for (name, expected) in [("busy", (true, false)), ("", (false, true))] {
        let guard = anyhow::Error::from(redlock.lock(name).await.unwrap_err());
        let error = guard.downcast_ref::<LockError>().unwrap();
        assert_eq!((error.is_busy(), error.is_permanent()), expected);

        let run = redlock
            .lock(name)
            .run(async |_| anyhow::Ok(1_u64))
            .await
            .unwrap_err();
        let error = run.downcast_ref::<HoldError>().unwrap();
        assert_eq!((error.is_busy(), error.is_permanent()), expected);

        let hold = anyhow::Error::from(redlock.lock(name).hold(async |_| 1_u64).await.unwrap_err());
        let error = hold.downcast_ref::<HoldError<u64>>().unwrap();
        assert_eq!((error.is_busy(), error.is_permanent()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn two_question_marks_give_the_locks_error_and_the_sections() {
    async fn run(masters: &[MemoryMaster]) -> Result<u8, Box<dyn std::error::Error + Send + Sync>> {
        let seven = request(masters).hold(|_| async { "7".parse::<u8>() });
        Ok(seven.await??)
    }
    let masters = masters::<3>();
    assert_eq!(run(&masters).await.unwrap(), 7);
    masters.iter().for_each(MemoryMaster::cut_off);
    let refused = timeout(60 * SECOND, run(&masters)).await.unwrap();
    assert!(refused.unwrap_err().to_string().contains("can't lock"));
}
