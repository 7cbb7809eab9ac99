use futures_util::FutureExt as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::*;

const MIB: usize = 1 << 20;
const POOL_BYTES: usize = 64 * MIB;
const ALLOWANCE: usize = POOL_BYTES / ALLOWANCE_DIVISOR;
const TENURE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(start_paused = true)]
async fn a_reservation_that_does_not_fit_waits_and_times_out() {
    let pool = Pool::new(10 * SMALL_BYTES);
    let mut first = pool.take_now(6 * SMALL_BYTES).unwrap();
    let timeout = Duration::from_millis(1);
    let refused = pool.take_within(5 * SMALL_BYTES, timeout).await;
    assert_eq!(refused.unwrap_err(), PoolFull);
    let mut waits = Box::pin(pool.take(5 * SMALL_BYTES));
    assert!(waits.as_mut().now_or_never().is_none());
    // Only small requests overtake a waiter.
    assert!(pool.take_now(2 * SMALL_BYTES).is_none());
    assert!(pool.take_now(SMALL_BYTES).is_some());
    drop(first.split(SMALL_BYTES));
    assert_eq!(waits.await.bytes(), 5 * SMALL_BYTES);
}

#[test]
fn threads_do_not_refuse_each_other_while_there_is_room() {
    let pool = Pool::new(POOL_BYTES);
    let take = || (0..50_000).for_each(|_| assert!(pool.take_now(MIB).is_some()));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(take);
        }
    });
}

#[test]
fn a_small_request_fits_in_a_full_pool() {
    let pool = Pool::new(16 * SMALL_BYTES);
    let _all = pool.take_now(usize::MAX).unwrap();
    assert!(pool.take_now(SMALL_BYTES + 1).is_none());
    let small: Vec<Reservation> = std::iter::from_fn(|| pool.take_now(SMALL_BYTES)).collect();
    assert_eq!(small.len(), 16 / SMALL_DIVISOR);
}

#[test]
fn reservations_can_be_merged_split_and_released() {
    let pool = Pool::new(100);
    let mut hold = Reservation::default();
    for bytes in [0, 30, 20] {
        hold.add(pool.take_now(bytes).unwrap());
    }
    assert_eq!((hold.bytes(), pool.bytes()), (50, 50));
    drop(hold.split(10));
    hold.shrink_to(25);
    hold.shrink_to(70);
    assert_eq!(pool.bytes(), 25);
    drop(hold.split(1000));
    assert_eq!(pool.bytes(), 0);
    drop(hold);
    // A reservation above the limit succeeds when the pool is empty.
    let all = pool.take_now(usize::MAX).unwrap();
    assert_eq!((all.bytes(), pool.bytes()), (100, 100));
}

#[test]
fn a_single_user_gets_the_whole_pool_and_the_others_their_allowances() {
    let pool = Pool::new(POOL_BYTES);
    let [greedy, modest] = [(); 2].map(|()| pool.for_user());
    let all = greedy.take_now(POOL_BYTES).unwrap();
    let small = Vec::from_iter(std::iter::from_fn(|| greedy.take_now(SMALL_BYTES)));
    let overdraft = greedy.take_anyway(POOL_BYTES);
    assert_eq!(pool.prompt_bytes(), ALLOWANCE / 2);
    let allowance = modest.take_now(ALLOWANCE).unwrap();
    assert!(modest.take_now(1).is_none());
    // The reserve bounds the allowances together.
    let others = Vec::from_iter(std::iter::from_fn(|| pool.for_user().take_now(ALLOWANCE)));
    assert_eq!(2 + others.len(), ALLOWANCE_DIVISOR / RESERVE_DIVISOR);
    drop((all, small, overdraft, allowance, others));
    assert_eq!((pool.bytes(), pool.prompt_bytes()), (0, usize::MAX));
    assert!(greedy.is_unused() && modest.is_unused());
}

#[test]
fn merged_reservations_pass_to_one_user() {
    let pool = Pool::new(POOL_BYTES);
    let [first, second] = [(); 2].map(|()| pool.for_user());
    let mut hold = first.take_anyway(ALLOWANCE);
    hold.add(second.take_anyway(10));
    hold.add(pool.take_anyway(5));
    assert_eq!((first.held(), second.held()), (ALLOWANCE + 15, 0));
    assert_eq!(pool.reserve_used(), ALLOWANCE);
    drop(hold);
    assert_eq!((first.held(), pool.reserve_used(), pool.bytes()), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn freed_memory_goes_to_the_waiter_who_holds_least() {
    let pool = Pool::new(POOL_BYTES);
    let [greedy, modest] = [(); 2].map(|()| pool.for_user());
    let mut all = greedy.take_now(POOL_BYTES).unwrap();
    let mut first = Box::pin(greedy.take(8 * MIB));
    let mut second = Box::pin(modest.take(16 * MIB));
    assert!(first.as_mut().now_or_never().is_none());
    assert!(second.as_mut().now_or_never().is_none());
    drop(all.split(8 * MIB));
    assert!(first.as_mut().now_or_never().is_none());
    assert!(greedy.take_now(1).is_none());
    drop(all.split(4 * MIB));
    drop(second.await);
    assert_eq!(first.await.bytes(), 8 * MIB);
}

#[tokio::test(start_paused = true)]
async fn the_largest_user_is_evicted_first_and_evicts_no_smaller_one() {
    let pool = Pool::new(POOL_BYTES);
    let [greedy, medium, small, new] = [(); 4].map(|()| pool.for_user());
    let keep = |user: &Pool, mib| user.keep_now((), mib * MIB, TENURE);
    let older = [keep(&small, 1), keep(&medium, 16)];
    sleep(TENURE).await;
    let large = [keep(&greedy, 28), keep(&greedy, 28)];
    assert!(greedy.take_now(8 * MIB).is_none());
    sleep(TENURE / 10).await;
    assert!(new.take_now(8 * MIB).is_some());
    let is_kept = |it: &crate::Evictable<()>| it.with(|()| ()).is_some();
    assert_eq!(older.each_ref().map(is_kept), [true, true]);
    assert_eq!(large.each_ref().map(is_kept), [false, true]);
}

/// One user's clients stall in their uploads, and start again whenever they are evicted.
#[tokio::test(start_paused = true)]
async fn stalled_uploads_of_any_size_delay_no_other_user_for_long() {
    for (clients, pieces, piece_bytes) in [(100, 16, SMALL_BYTES), (1500, 1, 60_000)] {
        let pool = Pool::new(POOL_BYTES);
        let [greedy, modest] = [(); 2].map(|()| pool.for_user());
        let mut flood = JoinSet::new();
        for _ in 0..clients {
            let greedy = greedy.clone();
            flood.spawn(async move {
                loop {
                    if let Ok(upload) = receive(&greedy, pieces, piece_bytes).await {
                        upload.is_wanted().await;
                    }
                }
            });
        }
        sleep(Duration::from_millis(1)).await;
        assert!(pool.bytes() > POOL_BYTES);
        for (bytes, time_max) in [(ALLOWANCE, Duration::ZERO), (16 * MIB, TENURE / 4)] {
            let began = Instant::now();
            let upload = receive(&modest, bytes / SMALL_BYTES, SMALL_BYTES).await;
            assert_eq!(upload.unwrap().bytes(), bytes);
            assert!(began.elapsed() <= time_max, "{:?}", began.elapsed());
        }
    }
}

async fn receive(
    pool: &Pool,
    pieces: usize,
    piece_bytes: usize,
) -> Result<crate::UploadReservation, PoolFull> {
    let mut upload = pool.upload(TENURE);
    for _ in 0..pieces {
        upload.grow(piece_bytes, TIMEOUT).await?;
    }
    Ok(upload)
}
