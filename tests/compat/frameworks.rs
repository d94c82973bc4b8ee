//! Ten sections, written as users of axum, tonic, thiserror and anyhow write them. Those that don't
//! compile are in `tests/mistakes/`, and their remedies are here.

use anyhow::Context;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use redquorum::{HoldError, LeaseHandle, MemoryMaster, Redlock, Wait};
use tonic::{Code, Request, Status};

use crate::support::time::SECOND;

#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error(transparent)]
    Lock(#[from] HoldError),
    #[error(transparent)]
    Lease(#[from] redquorum::LeaseTooShort),
    #[error("not a number")]
    Number(#[from] std::num::ParseIntError),
}

impl IntoResponse for ShopError {
    fn into_response(self) -> Response {
        match self {
            Self::Lock(error) if error.is_busy() => StatusCode::CONFLICT,
            Self::Number(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        }
        .into_response()
    }
}

async fn load(text: &str) -> Result<u64, ShopError> {
    tokio::task::yield_now().await;
    Ok(text.parse()?)
}

async fn axum_with_own_error(
    State(redlock): State<Redlock>,
    Path(text): Path<String>,
) -> Result<String, ShopError> {
    let selling = redlock.lock("a").run_spawned(async move |lease| {
        lease.reserve(SECOND).await?;
        Ok(load(&text).await?.to_string())
    });
    selling.await
}

async fn axum_with_status_code(
    State(redlock): State<Redlock>,
    Path(text): Path<String>,
) -> Result<String, StatusCode> {
    redlock
        .lock("a")
        .hold_spawned(async move |_| {
            let stock = load(&text).await.map_err(|_| StatusCode::BAD_REQUEST)?;
            Ok(stock.to_string())
        })
        .await
        .map_err(|_| StatusCode::CONFLICT)?
}

async fn axum_with_borrows(
    State(redlock): State<Redlock>,
    text: String,
) -> Result<String, ShopError> {
    let stock = redlock.lock("a").run(async |_| load(&text).await).await?;
    Ok(stock.to_string())
}

#[tonic::async_trait]
trait Stock {
    async fn spawned(&self, request: Request<String>) -> Result<tonic::Response<u64>, Status>;
    async fn borrowing(&self, request: Request<String>) -> Result<tonic::Response<u64>, Status>;
}

struct Service(Redlock);

fn to_status<T>(error: HoldError<T>) -> Status {
    if error.is_busy() {
        Status::aborted("busy")
    } else {
        Status::unavailable("try again")
    }
}

#[tonic::async_trait]
impl Stock for Service {
    async fn spawned(&self, request: Request<String>) -> Result<tonic::Response<u64>, Status> {
        let selling = self.0.lock("a").hold_spawned(async move |_| {
            let stock = load(request.get_ref()).await;
            let stock = stock.map_err(|error| Status::invalid_argument(error.to_string()))?;
            Ok(tonic::Response::new(stock))
        });
        selling.await.map_err(to_status)?
    }

    async fn borrowing(&self, request: Request<String>) -> Result<tonic::Response<u64>, Status> {
        let stock = self
            .0
            .lock("a")
            .hold(async |_| load(request.get_ref()).await);
        let stock = stock.await.map_err(to_status)?;
        let stock = stock.map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(tonic::Response::new(stock))
    }
}

async fn thiserror_with_two_question_marks(
    redlock: &Redlock,
    text: &str,
) -> Result<u64, ShopError> {
    let parsing = redlock.lock("a").hold(async |_| text.parse::<u64>());
    let stock = parsing.await.map_err(HoldError::without_value)??;
    Ok(stock)
}

async fn anyhow_with_two_question_marks(redlock: &Redlock, text: &str) -> anyhow::Result<u64> {
    let stock = redlock.lock("a").hold(|_| load(text)).await??;
    Ok(stock)
}

async fn anyhow_with_a_body_that_ends_in_ok(redlock: &Redlock, text: &str) -> anyhow::Result<u64> {
    let mut stock = 0;
    let loading = redlock.lock("a").run(async |_| {
        stock = load(text).await.context("loading")?;
        anyhow::Ok(())
    });
    loading.await.context("under the lock")?;
    Ok(stock)
}

async fn passing_on_an_async_closure<T>(
    redlock: &Redlock,
    section: impl AsyncFnOnce(LeaseHandle) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    redlock
        .lock("a")
        .run(async |lease| section(lease).await)
        .await
}

async fn passing_on_a_future<T, E: From<HoldError>>(
    redlock: &Redlock,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    redlock.lock("a").run(|_| work).await
}

#[test]
fn axum_accepts_the_handlers() {
    let router = axum::Router::<Redlock>::new()
        .route("/a/{text}", post(axum_with_own_error))
        .route("/b/{text}", post(axum_with_status_code))
        .route("/c", post(axum_with_borrows));
    assert!(router.has_routes());
}

#[tokio::test]
async fn each_section_returns_its_value_its_error_or_that_the_lock_is_busy() {
    let builder = Redlock::builder().memory_masters([&MemoryMaster::new("m1")]);
    let redlock = builder.wait(Wait::No).connect().await.unwrap();
    for (text, is_busy, status, code) in [
        ("7", false, StatusCode::OK, Code::Ok),
        ("x", false, StatusCode::BAD_REQUEST, Code::InvalidArgument),
        ("7", true, StatusCode::CONFLICT, Code::Aborted),
    ] {
        let _rival = redlock.lock(if is_busy { "a" } else { "b" }).await.unwrap();
        let state = || State(redlock.clone());
        let responses = [
            axum_with_own_error(state(), Path(text.into()))
                .await
                .into_response(),
            axum_with_status_code(state(), Path(text.into()))
                .await
                .into_response(),
            axum_with_borrows(state(), text.into())
                .await
                .into_response(),
        ];
        assert_eq!(responses.map(|response| response.status()), [status; 3]);

        let service = Service(redlock.clone());
        let replies = [
            service.spawned(Request::new(text.into())).await,
            service.borrowing(Request::new(text.into())).await,
        ];
        let codes = replies.map(|reply| reply.map_or_else(|status| status.code(), |_| Code::Ok));
        assert_eq!(codes, [code; 2]);

        let values = [
            thiserror_with_two_question_marks(&redlock, text).await.ok(),
            anyhow_with_two_question_marks(&redlock, text).await.ok(),
            anyhow_with_a_body_that_ends_in_ok(&redlock, text)
                .await
                .ok(),
            passing_on_an_async_closure(&redlock, async |_| Ok(load(text).await?))
                .await
                .ok(),
            passing_on_a_future(&redlock, load(text)).await.ok(),
        ];
        assert_eq!(values, [(code == Code::Ok).then_some(7); 5]);
    }
}
