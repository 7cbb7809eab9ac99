//! Sends responses. A large one counts against the memory budget. If its client reads slowly while memory is short, the
//! response is dropped and the connection closed.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf as _;
use kafka_protocol::protocol::SegmentedBuf;
use listener::Stream;
use tokio::io::{AsyncWrite as _, AsyncWriteExt as _, WriteHalf};
use tokio::sync::mpsc::UnboundedReceiver;

use super::InFlightMessage;
use crate::apis::Outcome;
use crate::error::CloseReason;
use crate::session::Session;

/// The maximum number of buffers in one vectored write.
const SLICES_MAX: usize = 256;

pub(super) async fn send_all(
    writer: &mut WriteHalf<Stream>,
    mut outcomes: UnboundedReceiver<InFlightMessage<Outcome>>,
    session: &Session,
) -> Result<(), CloseReason> {
    while let Some(InFlightMessage { value, turn }) = outcomes.recv().await {
        if let Some(response) = value? {
            let budget = session.budget();
            let bytes = response.remaining();
            let response = budget.count(response, bytes).await?;
            let written = poll_fn(|cx| {
                let written = response.with(|response| poll_write(writer, cx, response));
                written.unwrap_or_else(|| Poll::Ready(Err(budget.cut_off())))
            });
            written.await?;
            writer.flush().await?;
        }
        drop(turn);
    }
    Ok(())
}

fn poll_write(
    writer: &mut WriteHalf<Stream>,
    cx: &mut Context<'_>,
    response: &mut SegmentedBuf,
) -> Poll<io::Result<()>> {
    while response.has_remaining() {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let count = response.chunks_vectored(&mut slices);
        let slices = slices.get(..count).unwrap_or_default();
        match ready!(Pin::new(&mut *writer).poll_write_vectored(cx, slices))? {
            0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
            written => response.advance(written),
        }
    }
    Poll::Ready(Ok(()))
}
