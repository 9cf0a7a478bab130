//! The HTTP client of the cloud stores: that of `object_store`, with each piece of a response counted as progress.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    ReqwestConnector,
};

use super::progress::note_progress;

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service(ReqwestConnector::default().connect(options)?)))
    }
}

#[derive(Debug)]
struct Service(HttpClient);

impl HttpService for Service {
    fn call<'a, 'b>(&'a self, request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        async move {
            let response = self.0.execute(request).await?;
            // An error that the client retries is no progress.
            if !response.status().is_success() {
                return Ok(response);
            }
            Ok(response.map(|body| HttpResponseBody::new(body.inspect_frame(|_| note_progress()))))
        }
        .boxed()
    }
}
