//! Fuzzes produced and replicated record batches: validation, iteration, and record decoding within a memory budget.
#![no_main]

use libfuzzer_sys::fuzz_target;
use protocol::ids::{Offset, WallMillis};
use protocol::record_batch::{
    ProduceLimits, TimestampRule, batches, crc32c, records, validate_produced, validate_replicated,
};

const BUDGET: usize = 1 << 20;

fn read(bytes: &[u8]) {
    let limits = ProduceLimits {
        max_message_bytes: 1 << 20,
        max_record_bytes: usize::MAX,
        produce_version: 9,
        keys_required: true,
        timestamps: TimestampRule::CreateTime { now: WallMillis(0), before_ms_max: i64::MAX, after_ms_max: i64::MAX },
    };
    let _ = validate_produced(bytes, &limits);
    let _ = validate_replicated(bytes, Offset(0));
    for (_, batch) in batches(bytes).map_while(Result::ok) {
        let _ = records(batch, BUDGET);
    }
}

fuzz_target!(|data: &[u8]| {
    read(data);
    // Repeat with a valid length, magic byte and CRC, so that the input reaches the code after those checks.
    if data.len() >= 61 {
        let mut bytes = data.to_vec();
        bytes[8..12].copy_from_slice(&(data.len() as i32 - 12).to_be_bytes());
        bytes[16] = 2;
        let crc = crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        read(&bytes);
    }
});
