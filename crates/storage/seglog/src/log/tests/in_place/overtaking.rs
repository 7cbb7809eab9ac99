//! Other changes while a large run waits or is being written.

use super::*;

/// Runs the in-place step, and calls `meanwhile` after the step has chosen its run and before it writes it.
fn during_the_step(rig: &Rig, meanwhile: impl FnOnce()) {
    std::thread::scope(|scope| {
        rig.log.wants_extents.store(false, Ordering::Relaxed);
        let flushing = rig.log.flushing.lock();
        let step = scope.spawn(|| rig.log.in_place_step());
        let has_chosen = || rig.log.wants_extents.load(Ordering::Relaxed);
        eventually("the choice of a run", TIMEOUT, has_chosen);
        meanwhile();
        drop(flushing);
        assert_eq!(step.join().unwrap(), StepOutcome::Worked);
    });
}

#[test]
fn only_other_partitions_pass_a_run() {
    let rig = rig();
    rig.create(&[partition(1)], settings(4096));
    rig.queue(0, 1, LARGE).unwrap();
    during_the_step(&rig, || {
        rig.queue(0, 2, 10).unwrap();
        rig.queue(1, 0, 10).unwrap();
        assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
        assert_eq!(rig.log.commit_step(), StepOutcome::Idle);
        assert_eq!((rig.acked(), rig.end()), (vec![Ok(())], 1));
    });
    assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
    assert_eq!(rig.acked(), [Ok(()), Ok(())]);
    assert!(!is_journaled(&rig, 1));
    let rig = rig.crash(CrashMode::LoseAll);
    let found = rig.log.read(partition(0), offset(1), 1 << 20).unwrap();
    assert_eq!(found, [batch(1, LARGE), batch(2, 10)]);
}

#[test]
fn a_run_waits_until_the_one_before_it_is_committed() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    assert_eq!(rig.log.in_place_step(), StepOutcome::Worked);
    rig.queue(0, 2, LARGE).unwrap();
    assert_eq!(rig.log.in_place_step(), StepOutcome::Idle);
    assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
    assert_eq!(rig.log.append_step(), StepOutcome::Worked);
    assert!(!is_journaled(&rig, 1) && !is_journaled(&rig, 2));
    rig.crash(CrashMode::LoseAll).check_records(0..3, LARGE);
}

#[test]
fn concurrent_steps_never_take_runs_of_the_same_partition() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    during_the_step(&rig, || {
        rig.queue(0, 2, LARGE).unwrap();
        assert!(rig.log.queue.lock().begin_run(usize::MAX).is_none());
    });
    while rig.commit() == StepOutcome::Worked {}
    assert_eq!(rig.acked(), [Ok(()), Ok(())]);
    assert!(!is_journaled(&rig, 1) && !is_journaled(&rig, 2));
    rig.crash(CrashMode::LoseAll).check_records(0..3, LARGE);
}

#[test]
fn a_run_passes_the_older_run_of_another_partition() {
    let rig = rig();
    rig.create(&[partition(1)], settings(64 * 1024));
    rig.queue(1, 0, LARGE).unwrap();
    let _unfinished = rig.log.queue.lock().begin_run(usize::MAX).unwrap();

    rig.queue(0, 1, LARGE).unwrap();
    assert_eq!(rig.log.append_step(), StepOutcome::Worked);
    assert_eq!((rig.acked(), rig.end()), (vec![Ok(())], 2));
    assert!(!is_journaled(&rig, 1));

    let rig = rig.crash(CrashMode::KeepAll);
    rig.check_records(0..2, LARGE);
    assert_eq!(rig.log.bounds(partition(1)).unwrap().end, offset(0));
}

#[test]
fn a_run_that_is_refused_while_it_is_written_never_appears() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    during_the_step(&rig, || {
        rig.queue(0, 2, 10).unwrap();
        rig.log.enter_full();
        assert_eq!(rig.acked(), vec![Err(AppendError::Full); 2]);
    });
    assert_eq!(rig.log.commit_step(), StepOutcome::Idle);
    rig.make_room();
    rig.append(1..2, 10);
    rig.append(2..3, LARGE);
    let rig = rig.crash(CrashMode::KeepAll);
    let found = rig.log.read(partition(0), offset(1), 1 << 20).unwrap();
    assert_eq!(found, [batch(1, 10), batch(2, LARGE)]);
}

#[test]
fn a_shutdown_completes_a_run_that_is_being_written() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    during_the_step(&rig, || {
        rig.queue(0, 2, LARGE).unwrap();
        rig.log.refuse_new();
    });
    rig.log.close();
    assert_eq!(rig.acked(), [Ok(()), Ok(())]);
    rig.crash(CrashMode::LoseAll).check_records(0..3, LARGE);
}

#[test]
fn a_drop_and_a_shutdown_complete_the_queued_runs() {
    let ends: [fn(&Log); 2] = [Log::close, |log| {
        log.drop_partitions(&[partition(0)]).unwrap();
    }];
    for (end, partitions) in ends.into_iter().zip([1, 0]) {
        let rig = rig();
        (1..9).for_each(|base| rig.queue(0, base, LARGE).unwrap());
        end(&rig.log);
        assert_eq!(rig.acked(), vec![Ok(()); 8]);
        assert_eq!(
            rig.crash(CrashMode::LoseAll).log.partitions().len(),
            partitions
        );
    }
}
