//! Produce request and response types that also support versions 0 to 2, which the protocol library lacks.
//!
//! A request of versions 0 to 2 is the same as one of version 3 without the transactional id. In the response, version
//! 1 added the throttle time and version 2 the log append time.

use kafka_protocol::error::Result;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut, NotEnoughBytesError};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};

use super::OLDEST_SERVED;

pub(in crate::apis) struct AnyProduceRequest(pub(super) ProduceRequest);

pub(in crate::apis) struct AnyProduceResponse(pub(super) ProduceResponse);

impl Decodable for AnyProduceRequest {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
        if version >= OLDEST_SERVED {
            return ProduceRequest::decode(buf, version).map(Self);
        }
        let mut request = ProduceRequest::default();
        request.acks = buf.try_get_i16().map_err(|_| NotEnoughBytesError)?;
        request.timeout_ms = buf.try_get_i32().map_err(|_| NotEnoughBytesError)?;
        for _ in 0..buf.try_get_u32().map_err(|_| NotEnoughBytesError)? {
            let topic = TopicProduceData::decode(buf, OLDEST_SERVED)?;
            request.topic_data.push(topic);
        }
        Ok(Self(request))
    }
}

impl Encodable for AnyProduceResponse {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        if version >= 2 {
            return self.0.encode(buf, version.max(OLDEST_SERVED));
        }
        // The casts cannot truncate: all lengths come from the request, whose length fields have the same width.
        buf.put_u32(self.0.responses.len() as u32);
        for topic in &self.0.responses {
            buf.put_u16(topic.name.len() as u16);
            buf.put_slice(topic.name.as_bytes());
            buf.put_u32(topic.partition_responses.len() as u32);
            for partition in &topic.partition_responses {
                buf.put_i32(partition.index);
                buf.put_i16(partition.error_code);
                buf.put_i64(partition.base_offset);
            }
        }
        if version == 1 {
            buf.put_i32(self.0.throttle_time_ms);
        }
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        let mut encoded = Vec::new();
        self.encode(&mut encoded, version)?;
        Ok(encoded.len())
    }
}

impl HeaderVersion for AnyProduceRequest {
    fn header_version(version: i16) -> i16 {
        ProduceRequest::header_version(version)
    }
}

impl HeaderVersion for AnyProduceResponse {
    fn header_version(version: i16) -> i16 {
        ProduceResponse::header_version(version)
    }
}
