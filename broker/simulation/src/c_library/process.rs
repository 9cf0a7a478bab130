//! What a process learns about itself and its machine, and the commands that it starts.

use std::ffi::{c_char, c_void};

use libc::{c_int, pid_t};

use super::arguments::{Pointer, Text, zeroed};
use crate::os::process::ProcessId;
use crate::os::threads::{self, Wait};
use crate::os::{self};

const FIRST_PID: pid_t = 100;
const MEMORY_BYTES: u64 = 8 << 30;

pub(super) fn from_pid(pid: pid_t) -> ProcessId {
    (pid - FIRST_PID) as ProcessId
}

replace! {
    fn [getpid]() -> pid_t {
        Ok(FIRST_PID + threads::caller().process as pid_t)
    }

    fn [geteuid]() -> u32 {
        Ok(1000)
    }

    fn [getcwd](path: Pointer<u8>, length: usize) -> *mut c_char {
        path.slice_mut(2).copy_from_slice(b"/\0");
        Ok(path.address().cast())
    }

    fn [uname](names: Pointer<libc::utsname>) -> c_int {
        names.set(zeroed());
        Ok(0)
    }

    fn [sysinfo](machine: Pointer<libc::sysinfo>) -> c_int {
        let mut figures: libc::sysinfo = zeroed();
        (figures.totalram, figures.mem_unit) = (MEMORY_BYTES, 1);
        machine.set(figures);
        Ok(0)
    }

    fn [sched_getaffinity](pid: pid_t, length: usize, mask: Pointer<u8>) -> c_int {
        let mask = mask.slice_mut(length);
        mask.fill(0);
        mask[0] = (1 << os::with(|kernel| kernel.machine().processors)) - 1;
        Ok(0)
    }

    fn [getrlimit64](resource: u32, limit: Pointer<[u64; 2]>) -> c_int {
        let is_files = resource == libc::RLIMIT_NOFILE;
        limit.set([if is_files { os::with(|kernel| kernel.machine().open_files_max) } else { libc::RLIM_INFINITY }; 2]);
        Ok(0)
    }

    fn [setrlimit64](resource: u32, limit: Pointer<[u64; 2]>) -> c_int {
        Ok(0)
    }

    fn [mallopt](parameter: c_int, value: c_int) -> c_int {
        Ok(1)
    }

    // Real signals are for the simulator.
    fn [sigaction](signal: c_int, action: *const c_void, before: *mut c_void) -> c_int {
        Ok(0)
    }

    // The only program is `plimsoll`, which `plimsoll free` runs.
    fn [posix_spawnp](pid: Pointer<pid_t>, program: Text, actions: *const c_void, attributes: *const c_void, words: Pointer<Text>, environment: Pointer<Text>) -> c_int {
        pid.set(FIRST_PID + crate::programs::command(threads::caller().machine, words.texts()?) as pid_t);
        Ok(0)
    }

    fn [waitpid](pid: pid_t, status: Pointer<c_int>, options: c_int) -> pid_t {
        loop {
            if let Some(exit_code) = os::with(|kernel| kernel.processes[from_pid(pid)].exit_code) {
                status.set(exit_code << 8);
                return Ok(pid);
            }
            if options & libc::WNOHANG != 0 {
                return Ok(0);
            }
            threads::block(Some(Wait::Process(from_pid(pid))), None);
        }
    }
}
