//! The versions of share group messages that the protocol library lacks. Each version adds fixed-size fields to the
//! previous one.

use bytes::Bytes;
use kafka_protocol::error::Result;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut, NotEnoughBytesError};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};

use crate::encode::put_length;

/// The version of `ShareFetch` and `ShareAcknowledge` that the protocol library supports. The next version adds
/// renewals (KIP-1222).
const WITHOUT_RENEWALS: i16 = 1;
/// The version of `DescribeShareGroupOffsets` that the protocol library supports. The next version adds the lag
/// (KIP-1226).
const WITHOUT_LAG: i16 = 0;

pub(crate) struct AnyShareFetchRequest {
    pub(crate) request: ShareFetchRequest,
    /// True if the fetch must not return more than its requested number of records (KIP-1206).
    pub(crate) has_record_limit: bool,
    pub(crate) is_renewal: bool,
}

pub(crate) struct AnyShareFetchResponse(pub(crate) ShareFetchResponse);

pub(crate) struct AnyShareAcknowledgeRequest {
    pub(crate) request: ShareAcknowledgeRequest,
    pub(crate) is_renewal: bool,
}

pub(crate) struct AnyShareAcknowledgeResponse {
    pub(crate) response: ShareAcknowledgeResponse,
    pub(crate) lock_timeout_ms: i32,
}

#[derive(Debug)]
pub struct AnyShareOffsetsRequest(pub DescribeShareGroupOffsetsRequest);

#[derive(Debug)]
pub struct AnyShareOffsetsResponse {
    pub response: DescribeShareGroupOffsetsResponse,
    /// The lag of each partition of the response, in order.
    pub lags: Vec<i64>,
}

impl Decodable for AnyShareFetchRequest {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
        let mut request = ShareFetchRequest::default();
        request.group_id = get_text(buf)?.map(Into::into);
        request.member_id = get_text(buf)?;
        for field in [
            &mut request.share_session_epoch,
            &mut request.max_wait_ms,
            &mut request.min_bytes,
            &mut request.max_bytes,
            &mut request.max_records,
            &mut request.batch_size,
        ] {
            *field = buf.try_get_i32().map_err(|_| NotEnoughBytesError)?;
        }
        let has_record_limit = version > WITHOUT_RENEWALS && get_byte(buf)? != 0;
        let is_renewal = version > WITHOUT_RENEWALS && get_byte(buf)? != 0;
        request.topics = get_array(buf)?;
        request.forgotten_topics_data = get_array(buf)?;
        Ok(Self {
            request,
            has_record_limit,
            is_renewal,
        })
    }
}

impl Decodable for AnyShareAcknowledgeRequest {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
        let mut request = ShareAcknowledgeRequest::default();
        request.group_id = get_text(buf)?.map(Into::into);
        request.member_id = get_text(buf)?;
        request.share_session_epoch = buf.try_get_i32().map_err(|_| NotEnoughBytesError)?;
        let is_renewal = version > WITHOUT_RENEWALS && get_byte(buf)? != 0;
        request.topics = get_array(buf)?;
        Ok(Self {
            request,
            is_renewal,
        })
    }
}

impl Decodable for AnyShareOffsetsRequest {
    fn decode<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self> {
        DescribeShareGroupOffsetsRequest::decode(buf, WITHOUT_LAG).map(Self)
    }
}

impl Encodable for AnyShareFetchResponse {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _: i16) -> Result<()> {
        self.0.encode(buf, WITHOUT_RENEWALS)
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        self.0.compute_size(WITHOUT_RENEWALS)
    }
}

impl Encodable for AnyShareAcknowledgeResponse {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        let response = &self.response;
        buf.put_i32(response.throttle_time_ms);
        buf.put_i16(response.error_code);
        put_text(buf, response.error_message.as_ref());
        if version > WITHOUT_RENEWALS {
            buf.put_i32(self.lock_timeout_ms);
        }
        put_length(buf, response.responses.len());
        for topic in &response.responses {
            topic.encode(buf, WITHOUT_RENEWALS)?;
        }
        // No node endpoints, and no tagged fields.
        put_length(buf, 0);
        buf.put_u8(0);
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        let added = usize::from(version > WITHOUT_RENEWALS) * size_of::<i32>();
        Ok(self.response.compute_size(WITHOUT_RENEWALS)? + added)
    }
}

impl Encodable for AnyShareOffsetsResponse {
    /// Encodes the response field by field. Each `put_u8(0)` ends a structure with the number of its tagged fields.
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        let mut lags = self.lags.iter().filter(|_| version > WITHOUT_LAG);

        buf.put_i32(self.response.throttle_time_ms);
        put_length(buf, self.response.groups.len());
        for group in &self.response.groups {
            put_text(buf, Some(&group.group_id));
            put_length(buf, group.topics.len());
            for topic in &group.topics {
                put_text(buf, Some(&topic.topic_name));
                buf.put_slice(topic.topic_id.as_bytes());
                put_length(buf, topic.partitions.len());
                for partition in &topic.partitions {
                    buf.put_i32(partition.partition_index);
                    buf.put_i64(partition.start_offset);
                    buf.put_i32(partition.leader_epoch);
                    lags.next().inspect(|lag| buf.put_i64(**lag));
                    buf.put_i16(partition.error_code);
                    put_text(buf, partition.error_message.as_ref());
                    buf.put_u8(0);
                }
                buf.put_u8(0);
            }

            buf.put_i16(group.error_code);
            put_text(buf, group.error_message.as_ref());
            buf.put_u8(0);
        }

        buf.put_u8(0);
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        let added = usize::from(version > WITHOUT_LAG) * self.lags.len() * size_of::<i64>();
        Ok(self.response.compute_size(WITHOUT_LAG)? + added)
    }
}

macro_rules! same_headers {
    ($($ours:ty => $library:ty,)*) => {$(
        impl HeaderVersion for $ours {
            fn header_version(version: i16) -> i16 {
                <$library>::header_version(version)
            }
        }
    )*};
}

same_headers! {
    AnyShareFetchRequest => ShareFetchRequest,
    AnyShareFetchResponse => ShareFetchResponse,
    AnyShareAcknowledgeRequest => ShareAcknowledgeRequest,
    AnyShareAcknowledgeResponse => ShareAcknowledgeResponse,
    AnyShareOffsetsRequest => DescribeShareGroupOffsetsRequest,
    AnyShareOffsetsResponse => DescribeShareGroupOffsetsResponse,
}

fn get_byte(buf: &mut impl ByteBuf) -> Result<u8> {
    Ok(buf.try_get_u8().map_err(|_| NotEnoughBytesError)?)
}

/// Reads the length of a compact string or array. Returns `None` if the value is null.
fn get_length(buf: &mut impl ByteBuf) -> Result<Option<usize>> {
    let mut value = 0;
    for shift in (0..u32::BITS).step_by(7) {
        let byte = get_byte(buf)?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((value as usize).checked_sub(1));
        }
    }
    Err(NotEnoughBytesError.into())
}

fn get_text(buf: &mut impl ByteBuf) -> Result<Option<StrBytes>> {
    let bytes: Option<Bytes> = get_length(buf)?
        .map(|it| buf.try_get_bytes(it))
        .transpose()?;
    Ok(bytes.map(StrBytes::from_utf8).transpose()?)
}

fn get_array<T: Decodable>(buf: &mut impl ByteBuf) -> Result<Vec<T>> {
    let items = 0..get_length(buf)?.unwrap_or(0);
    items.map(|_| T::decode(buf, WITHOUT_RENEWALS)).collect()
}

fn put_text(buf: &mut impl ByteBufMut, text: Option<&StrBytes>) {
    match text {
        Some(text) => {
            put_length(buf, text.len());
            buf.put_slice(text.as_bytes());
        }
        None => buf.put_u8(0),
    }
}
