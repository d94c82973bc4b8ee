//! Runs the samples of `docs/guide.md`. Those of the tutorial and the recipes come from the
//! examples, and are tested in `tests/examples/`.

use crate::helpers::{masters, redlock};

include!("../../../docs/samples/jobs.rs");

#[tokio::test(start_paused = true)]
async fn the_samples_run() {
    let blocks: Vec<_> = include_str!("../../../docs/guide.md")
        .split("```")
        .filter_map(|block| block.strip_prefix("rust\n"))
        .take(3)
        .collect();
    assert_eq!(
        blocks.join("\n"),
        include_str!("../../../docs/samples/jobs.rs")
    );

    let redlock = &redlock(&masters::<3>());
    for _delivery in 0..2 {
        consume(redlock, "m1").await.unwrap();
        assert_eq!(redlock.markers("message:m1").await.unwrap().len(), 1);
    }
    work(redlock, &enqueue(redlock).await.unwrap())
        .await
        .unwrap();
    let ticket = enqueue(redlock).await.unwrap();
    free_exports(redlock).await.unwrap();
    work(redlock, &ticket).await.unwrap_err();
}
