//! The HTTP server of the metrics and the probes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Endpoints, Health};
use crate::network::descriptors::{self, Priority};

/// A connection is closed after this long without a request. It exceeds the usual scrape intervals.
const IDLE_TIMEOUT: Duration = Duration::from_secs(150);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const NOT_FOUND: &str = "not found; the paths are /metrics, /health/live, /health/ready and /health\n";

/// Serves a fixed registry and health check until `stop`.
pub async fn serve(listener: TcpListener, registry: Arc<Registry>, health: Health, stop: CancellationToken) {
    let endpoints = Endpoints::new();
    endpoints.publish(registry);
    endpoints.set_checks(health, None);
    serve_endpoints(listener, endpoints, stop).await;
}

/// Serves the metrics and health endpoints over HTTP until `stop` is cancelled.
pub(crate) async fn serve_endpoints(
    listener: TcpListener,
    endpoints: Arc<Endpoints>,
    stop: CancellationToken,
) {
    let connections = TaskTracker::new();
    let scraping = Arc::default();
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let Ok((stream, _)) = accepted else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        if !descriptors::may_keep(&stream, Priority::Cluster) {
            continue;
        }
        let endpoints = Arc::clone(&endpoints);
        let scraping = Arc::clone(&scraping);
        let service =
            service_fn(move |request| respond(request, Arc::clone(&endpoints), Arc::clone(&scraping)));
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            // Still respond if the client shuts down its write side after sending the request, as `nc` does.
            .half_close(true)
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(stop.clone().run_until_cancelled_owned(connection));
    }
    connections.close();
    connections.wait().await;
}

async fn respond(
    request: Request<Incoming>,
    endpoints: Arc<Endpoints>,
    scraping: Arc<Mutex<()>>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    Ok(match request.uri().path() {
        "/metrics" if is_read => scrape(endpoints, scraping).await,
        "/health/live" if is_read => probe(Ok(())),
        "/health/ready" if is_read => probe(endpoints.readiness()),
        "/health" if is_read => probe(endpoints.health()),
        _ => response(StatusCode::NOT_FOUND, "text/plain", NOT_FOUND.to_owned()),
    })
}

/// Serves `/metrics`. Scrapes run one at a time on the blocking pool, because each visits every replica.
async fn scrape(endpoints: Arc<Endpoints>, scraping: Arc<Mutex<()>>) -> Response<Full<Bytes>> {
    let turn = scraping.lock_owned().await;
    let scraped = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        endpoints.scrape()
    });
    match scraped.await {
        Ok(Ok(text)) => response(StatusCode::OK, OPEN_METRICS, text),
        _ => response(
            StatusCode::INTERNAL_SERVER_ERROR,
            "text/plain",
            "cannot collect the metrics\n".to_owned(),
        ),
    }
}

fn probe(result: Result<(), String>) -> Response<Full<Bytes>> {
    match result {
        Ok(()) => response(StatusCode::OK, "text/plain", "ok\n".to_owned()),
        Err(reason) => response(StatusCode::SERVICE_UNAVAILABLE, "text/plain", format!("{reason}\n")),
    }
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
