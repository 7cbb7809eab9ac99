//! The conformance suite of [`seglog::Store`]. Each test runs on both engines: plain, encrypted, and with portable
//! system calls.

mod append;
mod compaction;
mod damage;
mod ends;
mod epochs;
mod keys;
mod lifecycle;
mod partitions;
mod read;
mod retention;

macro_rules! suite {
    ($($module:ident :: $($test:ident),+;)+) => {
        suite!(@engine log, Log, false, false, $($module :: $($test),+;)+);
        suite!(@engine log_sealed, Log, true, false, $($module :: $($test),+;)+);
        suite!(@engine sqlite, Sqlite, false, false, $($module :: $($test),+;)+);
        suite!(@engine sqlite_sealed, Sqlite, true, false, $($module :: $($test),+;)+);
        suite!(@engine log_portable, Log, false, true, $($module :: $($test),+;)+);
        suite!(@engine sqlite_portable, Sqlite, false, true, $($module :: $($test),+;)+);
    };
    (@engine $name:ident, $kind:ident, $sealed:literal, $portable:literal, $($module:ident :: $($test:ident),+;)+) => {
        mod $name {
            use crate::engines::{Engine, Kind};

            const ENGINE: Engine = Engine { kind: Kind::$kind, sealed: $sealed, portable: $portable };
            $($(
                #[test]
                fn $test() {
                    super::$module::$test(ENGINE);
                }
            )+)+
        }
    };
}

suite! {
    append::
        acked_batches_read_back_in_order,
        acks_come_in_the_order_of_appends,
        an_out_of_order_append_is_refused,
        a_batch_is_readable_when_its_ack_comes,
        append_waits_are_counted,
        batches_of_all_sizes_read_back_unchanged,
        concurrent_appenders_keep_order_and_lose_nothing;
    read::
        a_read_inside_a_batch_gives_the_whole_batch,
        a_read_at_the_end_is_empty_and_past_it_out_of_range,
        a_read_returns_about_the_requested_size,
        small_reads_give_the_whole_partition,
        a_timestamp_lookup_finds_the_first_matching_batch,
        size_counts_what_is_stored;
    partitions::
        unknown_partitions_are_reported,
        create_is_idempotent_and_changes_settings_only,
        a_dropped_partition_is_empty_when_created_again,
        a_hundred_partitions_are_created_in_one_call;
    ends::
        a_partition_is_truncated_repeatedly,
        truncating_at_the_end_changes_nothing,
        an_end_outside_the_bounds_resets_the_partition,
        an_invalid_end_is_rejected;
    epochs::
        a_later_epoch_skips_offsets,
        offsets_may_be_skipped_only_up_to_the_start_of_an_epoch,
        an_epoch_can_be_deleted;
    compaction::
        finished_parts_are_rewritten,
        a_read_inside_a_compacted_range_starts_at_the_requested_offset,
        an_invalid_replacement_changes_nothing;
    retention::
        delete_before_moves_the_start,
        delete_before_refuses_an_offset_past_the_end,
        delete_before_everything_keeps_the_end,
        retention_by_time_removes_expired_segments,
        retention_by_time_rolls_the_active_segment,
        a_store_reports_when_records_were_stored,
        retention_by_size_removes_the_oldest_batches,
        retention_by_size_is_accurate_with_large_segments,
        without_retention_everything_stays;
    lifecycle::
        a_reopened_store_has_everything,
        a_second_open_is_locked_out,
        a_closed_store_refuses_appends_and_changes,
        close_finishes_what_is_queued;
    keys::
        wrong_keys_are_refused_at_open,
        a_key_is_rotated,
        a_lost_key_check_is_written_again_for_the_right_keys,
        only_a_sealed_store_hides_its_records;
    damage::
        a_flipped_bit_is_reported_and_never_served,
        damage_at_both_ends_leaves_the_middle,
        damage_is_repaired_from_another_replica,
        a_damaged_end_can_be_truncated;
}
