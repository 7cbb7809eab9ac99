//! Blocking HTTP requests, for what the command line cannot express.

use reqwest::{Client, RequestBuilder};
use serde_json::Value;

#[derive(Debug)]
pub(crate) struct Response {
    status: u16,
    pub(crate) body: String,
}

impl Response {
    /// Returns the body of a successful response.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert!((200..300).contains(&self.status), "{self:?}");
        self.body
    }
}

pub(crate) fn get(url: &str) -> Response {
    send(|client| client.get(url))
}

pub(crate) fn post(url: &str, content_type: &str, body: &str) -> Response {
    send(|client| {
        let request = client.post(url).header("content-type", content_type);
        request.body(body.to_owned())
    })
}

pub(crate) fn post_json(url: &str, body: &Value) -> Response {
    send(|client| client.post(url).json(body))
}

pub(crate) fn send(request: impl FnOnce(&Client) -> RequestBuilder) -> Response {
    block_on(async {
        let client = hark_client::plain_http().build().unwrap();
        let response = request(&client).send().await.unwrap();
        Response {
            status: response.status().as_u16(),
            body: response.text().await.unwrap(),
        }
    })
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(future)
}
