use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use crate::{ConcurrentStreamExt as _, join_all, try_join_all};

async fn after(seconds: &u64) -> &u64 {
    sleep(Duration::from_secs(*seconds)).await;
    seconds
}

#[tokio::test(start_paused = true)]
async fn joined_futures_run_concurrently_and_keep_their_order() {
    for count in [0, 1, 3, 100] {
        let delays = Vec::from_iter((1..=count).rev());
        let started = Instant::now();
        assert_eq!(
            join_all(delays.iter().map(after)).await,
            Vec::from_iter(&delays)
        );
        assert_eq!(started.elapsed().as_secs(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_ends_a_join_at_once() {
    let odd = async |seconds| match *after(&seconds).await % 2 {
        1 => Ok(seconds),
        _ => Err(seconds),
    };
    assert_eq!(try_join_all([3, 1].map(odd)).await, Ok(vec![3, 1]));
    let started = Instant::now();
    assert_eq!(try_join_all([9, 4, 1, 2].map(odd)).await, Err(2));
    assert_eq!(started.elapsed().as_secs(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stream_runs_no_more_futures_than_its_limit() {
    let futures = || stream::iter(&[5, 2, 1, 4]).map(after);
    for (outputs, expected, seconds) in [
        (futures().run_in_order(2), [&5, &2, &1, &4], 9),
        (futures().run_unordered(2), [&2, &1, &5, &4], 7),
    ] {
        let started = Instant::now();
        assert_eq!(outputs.collect::<Vec<&u64>>().await, expected);
        assert_eq!(started.elapsed().as_secs(), seconds);
    }
}
