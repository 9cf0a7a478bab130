//! librdkafka's share consumer (KIP-932), for which the `rdkafka` crate has no safe interface yet.

use std::ffi::{CStr, CString, c_void};
use std::ptr::{self, NonNull};
use std::time::Duration;

use anyhow::{anyhow, ensure};
use rdkafka::bindings as sys;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::types::RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR as NO_ERROR;
use rdkafka::{ClientConfig, TopicPartitionList};

use super::record::{STAMP_HEADER, Stamp};

/// A member of a share group. Each poll implicitly acknowledges the previous poll's records.
pub(super) struct ShareConsumer(NonNull<sys::rd_kafka_share_t>);

// SAFETY: librdkafka forbids only concurrent calls on a handle, which `&mut self` rules out.
unsafe impl Send for ShareConsumer {}

impl ShareConsumer {
    pub(super) fn subscribe(config: &ClientConfig, topic: &str) -> anyhow::Result<Self> {
        let config = config.create_native_config()?;
        // SAFETY: `config` is a valid librdkafka configuration. A null log callback is allowed, and stops librdkafka
        // from logging to the terminal.
        unsafe { sys::rd_kafka_conf_set_log_cb(config.ptr(), None) };
        let mut error = [0_u8; 512];
        // SAFETY: the configuration is valid, and the buffer has the stated size.
        let handle =
            unsafe { sys::rd_kafka_share_consumer_new(config.ptr(), error.as_mut_ptr().cast(), error.len()) };
        let reason =
            || anyhow!("{}", CStr::from_bytes_until_nul(&error).unwrap_or_default().to_string_lossy());
        let consumer = Self(NonNull::new(handle).ok_or_else(reason)?);
        // Do not free the configuration, because librdkafka has taken ownership of it.
        std::mem::forget(config);

        let mut topics = TopicPartitionList::new();
        topics.add_topic_unassigned(topic);
        // SAFETY: the handle and the list are valid, and the client copies the list.
        let code = unsafe { sys::rd_kafka_share_subscribe(consumer.0.as_ptr(), topics.ptr()) };
        ensure!(code == NO_ERROR, "subscribing to {topic}: {}", RDKafkaErrorCode::from(code));
        Ok(consumer)
    }

    /// Polls, and calls `take` with each record's partition, offset and decoded value. Errors are ignored, because
    /// librdkafka recovers by itself.
    pub(super) fn poll(&mut self, timeout: Duration, mut take: impl FnMut(i32, i64, Option<Stamp>)) {
        let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
        let mut messages = ptr::null_mut();
        // SAFETY: the handle is valid, and `messages` is null as the call requires.
        let error = unsafe { sys::rd_kafka_share_poll(self.0.as_ptr(), timeout_ms, &raw mut messages) };
        if release(error) {
            // Sleep, so that a persistent error does not make the caller spin.
            std::thread::sleep(timeout);
        }

        // SAFETY: `messages` is either a valid list or null, and librdkafka treats null as an empty list.
        for index in 0..unsafe { sys::rd_kafka_messages_count(messages) } {
            // SAFETY: the index is below the count.
            let message = unsafe { sys::rd_kafka_messages_get(messages, index) };
            // SAFETY: the message lives until its list is destroyed.
            let message = unsafe { &*message };
            if message.err == NO_ERROR {
                // SAFETY: librdkafka returned `message` without an error, as `stamp` requires.
                take(message.partition, message.offset, unsafe { stamp(message) });
            }
        }
        // SAFETY: the list is valid or null, and nothing refers to it any more.
        unsafe { sys::rd_kafka_messages_destroy(messages) };
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        // SAFETY: the handle is valid.
        release(unsafe { sys::rd_kafka_share_consumer_close(self.0.as_ptr()) });
        // SAFETY: the handle is valid, and is not used again.
        release(unsafe { sys::rd_kafka_share_destroy(self.0.as_ptr()) });
    }
}

/// Frees the error object returned by a librdkafka call. Returns true if the call failed, meaning that `error` is not
/// null.
fn release(error: *mut sys::rd_kafka_error_t) -> bool {
    // SAFETY: every caller passes a pointer that librdkafka has just returned and that has not been freed.
    // `rd_kafka_error_destroy` accepts null.
    unsafe { sys::rd_kafka_error_destroy(error) };
    !error.is_null()
}

/// Decodes the record ID and transaction from a raw librdkafka message, like [`Stamp::of`].
///
/// # Safety
/// `message` must be one that librdkafka returned without an error.
unsafe fn stamp(message: &sys::rd_kafka_message_t) -> Option<Stamp> {
    let mut bytes: *const c_void = message.payload;
    let mut length = message.len;
    if bytes.is_null() {
        let name = CString::new(STAMP_HEADER).ok()?;
        let mut headers = ptr::null_mut();
        // SAFETY: `message` is a valid librdkafka message. It retains ownership of the returned headers.
        if unsafe { sys::rd_kafka_message_headers(message, &raw mut headers) } != NO_ERROR {
            return None;
        }
        // SAFETY: the headers and the name are valid. `bytes` stays null if there is no such header.
        unsafe { sys::rd_kafka_header_get_last(headers, name.as_ptr(), &raw mut bytes, &raw mut length) };
    }
    if bytes.is_null() {
        return None;
    }
    // SAFETY: `bytes` is non-null and points to `length` bytes owned by `message`, which outlives the slice.
    Stamp::decode(unsafe { std::slice::from_raw_parts(bytes.cast(), length) })
}
