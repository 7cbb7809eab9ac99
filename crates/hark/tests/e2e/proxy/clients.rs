//! Clients of the topic `t` that connect to a proxy over TLS, one for each transport.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{SinkExt as _, StreamExt as _};
use grpc_api::SubscribeRequest;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use crate::grpc::{Hark, message};
use crate::login::PASSWORD;

/// The address that clients claim in `X-Forwarded-For`.
pub(super) const FORGED_ADDRESS: &str = "192.0.2.66";

#[derive(Debug, Clone, Copy)]
pub(super) enum Transport {
    Poll,
    Events,
    WebSocket,
    Grpc,
}

impl Transport {
    pub(super) const ALL: [Self; 4] = [Self::Poll, Self::Events, Self::WebSocket, Self::Grpc];
}

/// A client of the proxy, with its own source address and password.
#[derive(Debug, Clone)]
pub(super) struct ProxyClient {
    pub(super) address: SocketAddr,
    authority_file: String,
    source: IpAddr,
    password: &'static str,
}

type Sink<'a> = &'a mut (dyn FnMut(String) + Send);

impl ProxyClient {
    pub(super) fn new(address: SocketAddr, authority_file: String) -> Self {
        Self {
            address,
            authority_file,
            source: [127, 0, 0, 2].into(),
            password: PASSWORD,
        }
    }

    pub(super) fn intruder(&self, source: IpAddr) -> Self {
        Self {
            source,
            password: "wrong",
            ..self.clone()
        }
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    pub(super) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let http = hark_client::plain_http().tls_backend_preconfigured(self.tls());
        let http = http.local_address(self.source).build().unwrap();
        http.request(method, self.url() + path)
            .header("authorization", self.authorization())
            .header("x-forwarded-for", FORGED_ADDRESS)
    }

    pub(super) async fn get(&self, path: &str) -> Option<u16> {
        let response = self.request(Method::GET, path).send().await;
        Some(response.ok()?.status().as_u16())
    }

    pub(super) async fn publish_by_grpc(&self, text: &str) -> Result<()> {
        self.grpc()?.publish(message("t", text)).await?;
        Ok(())
    }

    pub(super) async fn publish_by_websocket(&self, text: &str) -> Result<()> {
        let mut socket = self.websocket("from=none").await?;
        let frame = json!({ "message": text }).to_string();
        socket.send(frame.into()).await?;
        socket.next().await.context("no receipt")??;
        Ok(())
    }

    /// Consumes the topic in the background, reconnecting with the last cursor, until the returned receiver is dropped.
    pub(super) fn keep_following(&self, transport: Transport) -> watch::Receiver<Vec<String>> {
        let front = self.clone();
        let (messages, received) = watch::channel(Vec::new());
        tokio::spawn(async move {
            let mut cursor = None;
            while !messages.is_closed() {
                let mut sink = |text: String| messages.send_modify(|all| all.push(text));
                let _ = front.follow(transport, &mut cursor, &mut sink).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        received
    }

    pub(super) async fn follow(
        &self,
        transport: Transport,
        cursor: &mut Option<String>,
        sink: Sink<'_>,
    ) -> Result<()> {
        match transport {
            Transport::Poll => self.poll(cursor, sink).await,
            Transport::Events => self.read_events(cursor, sink).await,
            Transport::WebSocket => self.read_frames(cursor, sink).await,
            Transport::Grpc => self.subscribe(cursor, sink).await,
        }
    }

    async fn poll(&self, cursor: &mut Option<String>, sink: Sink<'_>) -> Result<()> {
        let path = format!(
            "/poll?topic=t&timeout_ms=300000&{}",
            start(cursor.as_deref())
        );
        let response = self.request(Method::GET, &path).send().await?;
        let answer: Value = response.error_for_status()?.json().await?;
        let records = answer["records"].as_array().context("no records")?;
        records.iter().filter_map(text_of).for_each(sink);
        *cursor = answer["cursor"].as_str().map(str::to_owned);
        Ok(())
    }

    async fn read_events(&self, cursor: &mut Option<String>, sink: Sink<'_>) -> Result<()> {
        let path = format!("/topics/t/stream?{}", start(cursor.as_deref()));
        let response = self.request(Method::GET, &path).send().await?;
        let mut response = response.error_for_status()?;
        let mut parser = hark_client::sse::Parser::default();
        while let Some(chunk) = response.chunk().await? {
            parser.push(&chunk).unwrap();
            while let Some(event) = parser.next_event() {
                if let Some(text) = text_of(&serde_json::from_str(&event.data)?) {
                    sink(text);
                    *cursor = Some(event.id);
                }
            }
        }
        Ok(())
    }

    async fn read_frames(&self, cursor: &mut Option<String>, sink: Sink<'_>) -> Result<()> {
        let mut socket = self.websocket(&start(cursor.as_deref())).await?;
        while let Some(frame) = socket.next().await {
            let Message::Text(frame) = frame? else {
                continue;
            };
            let frame: Value = serde_json::from_str(&frame)?;
            if let Some(text) = text_of(&frame["record"]) {
                sink(text);
                *cursor = frame["cursor"].as_str().map(str::to_owned);
            }
        }
        Ok(())
    }

    async fn subscribe(&self, cursor: &mut Option<String>, sink: Sink<'_>) -> Result<()> {
        let request = SubscribeRequest {
            topic: "t".to_owned(),
            start: if cursor.is_none() { "earliest" } else { "" }.to_owned(),
            cursor: cursor.clone().unwrap_or_default(),
            ..SubscribeRequest::default()
        };
        let mut responses = self.grpc()?.try_subscribe(request).await?;
        while let Some(response) = responses.message().await? {
            for record in response.records {
                sink(String::from_utf8(
                    record.message.unwrap_or_default().into(),
                )?);
                *cursor = Some(response.cursor.clone());
            }
        }
        Ok(())
    }

    async fn websocket(&self, query: &str) -> Result<WebSocketStream<TlsStream<TcpStream>>> {
        let tcp = TcpSocket::new_v4()?;
        tcp.bind((self.source, 0).into())?;
        let tcp = tcp.connect(self.address).await?;
        let connector = TlsConnector::from(Arc::new(self.tls()));
        let stream = connector.connect("localhost".try_into()?, tcp).await?;
        let mut request = format!("wss://localhost/topics/t/ws?{query}").into_client_request()?;
        let headers = request.headers_mut();
        headers.insert("authorization", self.authorization().parse()?);
        // A page that the proxy serves itself needs no `--allow-origin`.
        headers.insert("origin", "https://localhost".parse()?);
        Ok(tokio_tungstenite::client_async(request, stream).await?.0)
    }

    fn grpc(&self) -> Result<Hark> {
        let authority = Certificate::from_pem(std::fs::read(&self.authority_file)?);
        let endpoint = Endpoint::from_shared(self.url())?
            .local_address(Some(self.source))
            .tls_config(ClientTlsConfig::new().ca_certificate(authority))?;
        Ok(Hark::new(&endpoint, Some(self.authorization())))
    }

    fn tls(&self) -> ClientConfig {
        tls::client_config(tls::TrustRoots::File(self.authority_file.as_ref()), None).unwrap()
    }

    fn authorization(&self) -> String {
        format!(
            "Basic {}",
            STANDARD.encode(format!("app:{}", self.password))
        )
    }
}

fn start(cursor: Option<&str>) -> String {
    cursor.map_or_else(|| "from=earliest".to_owned(), |it| format!("cursor={it}"))
}

/// Returns the message of a record. An error event has a message too, but no offset.
fn text_of(record: &Value) -> Option<String> {
    record.get("offset")?;
    record["message"].as_str().map(str::to_owned)
}
