//! The system calls of a confined process. With them it can compute, use the descriptors that it
//! has, and read the files that a backtrace needs. It cannot leave anything for another process.

use libc::sock_filter;

/// `AUDIT_ARCH_X86_64` or `AUDIT_ARCH_AARCH64`.
const ARCHITECTURE: u32 = if cfg!(target_arch = "x86_64") { 0xc000_003e } else { 0xc000_00b7 };

/// Offsets in the kernel's `seccomp_data`.
const NUMBER_OFFSET: u32 = 0;
const ARCHITECTURE_OFFSET: u32 = 4;
const THIRD_ARGUMENT_OFFSET: u32 = 32;

#[rustfmt::skip]
const ALLOWED_CALLS: &[libc::c_long] = &[
    libc::SYS_recvfrom, libc::SYS_sendto, libc::SYS_read, libc::SYS_write, libc::SYS_writev,
    libc::SYS_brk, libc::SYS_mmap, libc::SYS_munmap, libc::SYS_mremap, libc::SYS_mprotect,
    libc::SYS_madvise, libc::SYS_futex, libc::SYS_sched_yield, libc::SYS_getrandom,
    libc::SYS_timer_settime, libc::SYS_clock_gettime, libc::SYS_clock_nanosleep,
    libc::SYS_rt_sigaction, libc::SYS_rt_sigprocmask, libc::SYS_rt_sigreturn, libc::SYS_sigaltstack,
    libc::SYS_restart_syscall, libc::SYS_getpid, libc::SYS_gettid, libc::SYS_tgkill,
    libc::SYS_exit, libc::SYS_exit_group,
    libc::SYS_close, libc::SYS_lseek, libc::SYS_pread64, libc::SYS_fstat, libc::SYS_newfstatat,
    libc::SYS_statx, libc::SYS_getcwd, libc::SYS_readlinkat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_readlink,
];

/// Returns the filter. Other calls fail with `EPERM`.
pub(crate) fn filter() -> Vec<sock_filter> {
    let allow = finish(libc::SECCOMP_RET_ALLOW);
    let deny = finish(libc::SECCOMP_RET_ERRNO | libc::EPERM as u32);

    // Deny calls of another architecture, whose numbers have different meanings.
    let mut filter = vec![load(ARCHITECTURE_OFFSET), jump(libc::BPF_JEQ, ARCHITECTURE, 1, 0), deny];

    // Allow the listed calls.
    filter.push(load(NUMBER_OFFSET));
    for call in ALLOWED_CALLS {
        filter.extend([jump(libc::BPF_JEQ, *call as u32, 0, 1), allow]);
    }

    // Allow `openat` if its flags only ask to read, and deny everything else.
    let changes_file = (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) as u32;
    filter.extend([
        jump(libc::BPF_JEQ, libc::SYS_openat as u32, 0, 3),
        load(THIRD_ARGUMENT_OFFSET),
        jump(libc::BPF_JSET, changes_file, 1, 0),
        allow,
        deny,
    ]);
    filter
}

/// Loads the 32 bits at this offset of `seccomp_data`.
fn load(offset: u32) -> sock_filter {
    sock_filter {
        code: (libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16,
        jt: 0,
        jf: 0,
        k: offset,
    }
}

/// Tests the loaded number against `value`, and skips a number of instructions.
fn jump(test: u32, value: u32, skip_if_true: u8, skip_if_false: u8) -> sock_filter {
    let code = (libc::BPF_JMP | test | libc::BPF_K) as u16;
    sock_filter { code, jt: skip_if_true, jf: skip_if_false, k: value }
}

/// Ends the filter with this action.
fn finish(action: u32) -> sock_filter {
    sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: action }
}
