//! `hark pub` with an MQTT name. The node publishes as an MQTT client would, so the name must be valid in MQTT, and a
//! topic that has claimed the name stores the message.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hark_client::producer::Notice;
use hark_client::{Backoff, CallError, Client, Request};
use http_api::{Encoding, HeaderValue, Headers, MqttPublishRequest, MqttPublishedAnswer};
use pubsub_records::publish::{LineOptions, input};
use pubsub_records::sealing::SealingKeys;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::note_producer;
use terminal::stop::StopSignal;
use terminal::text::counted;
use wire::mqtt::check_name;

use super::{PublishArgs, line_options, open, single_message};
use crate::mqtt_names::{check_supported, invalid, refuse_options};

const REQUEST_MESSAGES_MAX: usize = 1_000;
/// The size at which a request is full. The MQTT name and the headers are counted again for each message.
const REQUEST_BYTES: usize = 1 << 20;
const RETRY_PERIOD: Duration = Duration::from_secs(60);

struct Sender<'a> {
    name: &'a str,
    args: &'a PublishArgs,
    sealing: Option<SealingKeys>,
    client: &'a Client,
    published: u64,
}

pub(super) async fn run(
    name: &str,
    args: &PublishArgs,
    sealing: Option<SealingKeys>,
    mut context: Context,
) -> Outcome {
    check_name(name).map_err(|why| invalid(name, why))?;
    check_options(args)?;

    let mut sender = Sender {
        name,
        args,
        sealing,
        client: &context.client,
        published: 0,
    };
    let end = match single_message(args)? {
        Some(message) => {
            sender.send(vec![message]).await?;
            Ok(())
        }
        None => {
            let mut stop = StopSignal::new()?;
            tokio::select! {
                _ = stop.next() => Err(Failure::interrupted()),
                end = sender.send_lines() => end,
            }
        }
    };

    let answer = MqttPublishedAnswer {
        name: name.to_owned(),
        published: sender.published,
    };
    let rest = if end.is_ok() {
        ""
    } else {
        "; some later ones may be published too"
    };
    let count = counted(answer.published, "message");
    context.out.show_line(
        &answer,
        &format!("published {count} to the MQTT name {name}{rest}"),
    )?;
    end
}

fn check_options(args: &PublishArgs) -> Outcome {
    let key = "the name is the key";
    let once = "--qos 2 stores each message once";
    let records = "publish to the topic that stores them, usually `mqtt`, with the name as --key";
    refuse_options(&[
        (args.key.is_some(), "--key", key),
        (args.key_separator.is_some(), "--key-separator", key),
        (args.key_field.is_some(), "--key-field", key),
        (args.id.is_some(), "--id", once),
        (args.id_field.is_some(), "--id-field", once),
        (args.delay.is_some(), "--delay", records),
        (args.at.is_some(), "--at", records),
        (args.partition.is_some(), "--partition", records),
        (args.acks.is_some(), "--acks", records),
        (args.acks_file.is_some(), "--acks-file", records),
    ])
}

impl Sender<'_> {
    async fn send_lines(&mut self) -> Outcome {
        let options = LineOptions {
            headers: Vec::new(),
            ..line_options(self.args)?
        };
        let headers = self.args.header.iter();
        let headers =
            headers.map(|(name, value)| name.len() + value.len() + size_of::<model::Header>());
        let repeated = self.name.len() + headers.sum::<usize>();
        let mut chunks = input::read(open(self.args.file.as_deref())?, options);
        while let Some(chunk) = chunks.recv().await {
            let mut payloads = Vec::new();
            let mut bytes = 0;
            for record in chunk?.records {
                if payloads.len() == REQUEST_MESSAGES_MAX || bytes >= REQUEST_BYTES {
                    self.send(std::mem::take(&mut payloads)).await?;
                    bytes = 0;
                }
                let payload = record.value.unwrap_or_default();
                bytes += repeated + payload.len();
                payloads.push(payload);
            }
            self.send(payloads).await?;
        }
        Ok(())
    }

    async fn send(&mut self, payloads: Vec<Bytes>) -> Outcome {
        let request = Request::post(&["mqtt", "publish"]).json(&self.request(payloads)?);
        let answer = self.call(&request.harmless()).await;
        answer.as_ref().err().map_or(Ok(()), check_supported)?;
        let is_first = self.published == 0;
        self.published += answer?.published;
        if is_first && self.args.message.is_none() {
            self.client.discover_servers().await;
        }
        Ok(())
    }

    /// Sends a request, and retries it for the period of `--retry-for`. Without that option, the command does not wait
    /// for a server that is unreachable at the start.
    async fn call(&self, request: &Request) -> Result<MqttPublishedAnswer, CallError> {
        let error = match self.client.ask(request).await {
            Err(error) if error.may_retry(request) => error,
            answer => return answer,
        };
        let is_absent = self.published == 0 && matches!(error, CallError::Unreachable(_));
        if is_absent && self.args.retry_for.is_none() {
            return self.client.call(request).await;
        }
        note_producer(Notice::Retrying(&error));
        let period = self.args.retry_for.map_or(RETRY_PERIOD, |it| it.0);
        self.client
            .call_with(request, Backoff::lasting(period))
            .await
    }

    fn request(&self, mut payloads: Vec<Bytes>) -> Outcome<MqttPublishRequest> {
        if let Some(sealing) = &self.sealing {
            let key = sealing.recipients().batch_key();
            let mut key = key.map_err(|error| Failure::failed(error.to_string()))?;
            // An empty retained message deletes the previously retained one, so it must stay empty and is not sealed.
            for payload in payloads
                .iter_mut()
                .filter(|it| !(self.args.retain && it.is_empty()))
            {
                *payload = key.seal(Some(self.name.as_bytes()), payload).into();
            }
        }

        let mut headers = Headers::default();
        for (name, value) in &self.args.header {
            let value = HeaderValue::Text(value.clone());
            match headers.0.iter_mut().find(|it| it.0 == *name) {
                Some((_, values)) => values.push(value),
                None => headers.0.push((name.clone(), vec![value])),
            }
        }

        Ok(MqttPublishRequest {
            name: self.name.to_owned(),
            // Use Base64, which keeps even the largest message within the size limit of a request. JSON escapes could
            // exceed that limit.
            messages: payloads
                .iter()
                .map(|it| BASE64_STANDARD.encode(it))
                .collect(),
            message_encoding: Encoding::Base64,
            headers,
            qos: self.args.qos,
            retain: self.args.retain,
            id: (self.args.qos == Some(2)).then(|| RandomState::new().hash_one(())),
        })
    }
}
