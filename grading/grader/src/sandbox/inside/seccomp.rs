//! Blocks system calls that neither test programs nor compilers need, and that a program could use
//! to escape the sandbox.
//!
//! This is a deny list. An allow list would break correct code whenever a new standard library
//! version used different calls.

use anyhow::anyhow;
use seccompiler::{
    SeccompAction, SeccompCmpArgLen as Length, SeccompCmpOp as Operator, SeccompCondition,
    SeccompFilter, SeccompRule, apply_filter, sock_filter,
};
use std::collections::BTreeMap;

/// System calls that are blocked regardless of their arguments.
const FORBIDDEN_SYSCALLS: &[libc::c_long] = &[
    // Access to other processes: their memory, signals and priorities. `abort` and `raise` use
    // `tgkill`.
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_kcmp,
    libc::SYS_pidfd_getfd,
    libc::SYS_pidfd_send_signal,
    libc::SYS_kill,
    libc::SYS_tkill,
    libc::SYS_rt_sigqueueinfo,
    libc::SYS_rt_tgsigqueueinfo,
    libc::SYS_setpriority,
    libc::SYS_ioprio_set,
    // All of a program's processes stay in one process group, so that a single call can kill them.
    libc::SYS_setsid,
    libc::SYS_setpgid,
    // Connections to existing sockets. Landlock does not protect Unix sockets on the host.
    libc::SYS_connect,
    // Emptying a file by its path, which Landlock only restricts from Linux 6.2.
    libc::SYS_truncate,
    // Shared memory and message queues, which all processes of a user can access.
    libc::SYS_shmget,
    libc::SYS_shmat,
    libc::SYS_semget,
    libc::SYS_msgget,
    libc::SYS_mq_open,
    libc::SYS_add_key,
    libc::SYS_request_key,
    libc::SYS_keyctl,
    // Ways to bypass the other rules.
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_name_to_handle_at,
    libc::SYS_open_by_handle_at,
    libc::SYS_fanotify_init,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_move_mount,
    libc::SYS_open_tree,
    libc::SYS_fsopen,
    libc::SYS_fsmount,
    libc::SYS_mount_setattr,
    libc::SYS_pivot_root,
    libc::SYS_chroot,
    // Access to kernel internals.
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_personality,
    libc::SYS_acct,
    libc::SYS_quotactl,
    libc::SYS_swapon,
    libc::SYS_swapoff,
    libc::SYS_reboot,
    libc::SYS_kexec_load,
    libc::SYS_init_module,
    libc::SYS_finit_module,
    libc::SYS_delete_module,
    libc::SYS_syslog,
    libc::SYS_settimeofday,
    libc::SYS_clock_settime,
    libc::SYS_clock_adjtime,
    libc::SYS_adjtimex,
    libc::SYS_sethostname,
    libc::SYS_setdomainname,
    libc::SYS_vhangup,
];

/// Mask that extracts the socket type from an argument that also carries flags.
const SOCKET_TYPE_MASK: u64 = 0xf;

/// Forbids a system call if one of its arguments satisfies a condition.
struct ConditionalRule {
    call: libc::c_long,
    /// The index of the argument that is compared with `value`.
    argument: u8,
    operator: Operator,
    value: u64,
}

fn deny_if(call: libc::c_long, argument: u8, operator: Operator, value: u64) -> ConditionalRule {
    ConditionalRule { call, argument, operator, value }
}

/// Returns the calls that are forbidden for certain arguments.
fn conditional_rules() -> Vec<ConditionalRule> {
    let to_u64 = |value: i32| u64::from(value.unsigned_abs());
    let mut calls = vec![
        // Network sockets.
        deny_if(libc::SYS_socket, 0, Operator::Ne, to_u64(libc::AF_UNIX)),
        // The watcher's guard process blocks every signal except the two that cannot be blocked.
        deny_if(libc::SYS_tgkill, 2, Operator::Eq, to_u64(libc::SIGKILL)),
        deny_if(libc::SYS_tgkill, 2, Operator::Eq, to_u64(libc::SIGSTOP)),
        // Signal-driven I/O, which would let a program make the kernel signal an arbitrary process.
        deny_if(libc::SYS_fcntl, 1, Operator::Eq, to_u64(libc::F_SETOWN)),
        deny_if(libc::SYS_fcntl, 1, Operator::Eq, F_SETOWN_EX),
        deny_if(libc::SYS_ioctl, 1, Operator::Eq, FIOSETOWN),
        deny_if(libc::SYS_ioctl, 1, Operator::Eq, SIOCSPGRP),
        // Injecting keystrokes into a terminal.
        deny_if(libc::SYS_ioctl, 1, Operator::Eq, TIOCSTI),
        deny_if(libc::SYS_ioctl, 1, Operator::Eq, TIOCLINUX),
        // Other processes' resource limits.
        deny_if(libc::SYS_prlimit64, 0, Operator::Ne, 0),
    ];

    // A Unix datagram socket could send to any receiver. Linux also creates one for `SOCK_RAW`.
    for call in [libc::SYS_socket, libc::SYS_socketpair] {
        for kind in [libc::SOCK_DGRAM, libc::SOCK_RAW] {
            calls.push(deny_if(call, 1, Operator::MaskedEq(SOCKET_TYPE_MASK), to_u64(kind)));
        }
    }

    let namespaces = [
        libc::CLONE_NEWUSER,
        libc::CLONE_NEWNS,
        libc::CLONE_NEWNET,
        libc::CLONE_NEWPID,
        libc::CLONE_NEWIPC,
        libc::CLONE_NEWUTS,
    ];
    calls.extend(namespaces.map(|namespace| {
        deny_if(libc::SYS_clone, 0, Operator::MaskedEq(to_u64(namespace)), to_u64(namespace))
    }));
    calls
}

const F_SETOWN_EX: u64 = 15;
const FIOSETOWN: u64 = 0x8901;
const SIOCSPGRP: u64 = 0x8902;
const TIOCSTI: u64 = 0x5412;
const TIOCLINUX: u64 = 0x541c;

/// Installs the filters for this process and all its descendants.
pub(super) fn restrict() -> anyhow::Result<()> {
    // A call with an empty list of rules is always denied.
    let mut denied: BTreeMap<i64, Vec<SeccompRule>> =
        FORBIDDEN_SYSCALLS.iter().map(|call| (*call, Vec::new())).collect();
    for ConditionalRule { call, argument, operator, value } in conditional_rules() {
        let condition = SeccompCondition::new(argument, Length::Dword, operator, value)
            .and_then(|condition| SeccompRule::new(vec![condition]));
        denied.entry(call).or_default().push(condition?);
    }
    block_x32_calls()?;
    install(denied, libc::EPERM)?;
    // `clone3` takes its arguments in memory, which a filter cannot inspect. If the call fails with
    // `ENOSYS`, libraries fall back to `clone`.
    install(BTreeMap::from([(libc::SYS_clone3, Vec::new())]), libc::ENOSYS)
}

/// Blocks the x32 ABI, through which some x86_64 kernels accept the same calls under different
/// numbers. As seccomp(2) warns, a filter sees the same architecture for both.
fn block_x32_calls() -> anyhow::Result<()> {
    /// This bit is set in all x32 call numbers.
    const X32_BIT: u32 = 0x4000_0000;
    if !cfg!(target_arch = "x86_64") {
        return Ok(());
    }
    let instruction = |code: u32, jt, jf, k| sock_filter { code: code as u16, jt, jf, k };
    let deny = libc::SECCOMP_RET_ERRNO | libc::EPERM.unsigned_abs();
    let program = [
        // Load the system call number, which is the first field of the filter's input.
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, 0),
        // If the x32 bit is clear, skip the next instruction.
        instruction(libc::BPF_JMP | libc::BPF_JSET | libc::BPF_K, 0, 1, X32_BIT),
        instruction(libc::BPF_RET | libc::BPF_K, 0, 0, deny),
        instruction(libc::BPF_RET | libc::BPF_K, 0, 0, libc::SECCOMP_RET_ALLOW),
    ];
    apply_filter(&program).map_err(install_error)
}

fn install_error(error: seccompiler::Error) -> anyhow::Error {
    anyhow!("cannot install the seccomp filter for system calls: {error}")
}

fn install(denied: BTreeMap<i64, Vec<SeccompRule>>, errno: i32) -> anyhow::Result<()> {
    let arch = std::env::consts::ARCH.try_into().map_err(|_| {
        anyhow!(
            "unsupported architecture {}; the sandbox supports x86_64, aarch64 and riscv64",
            std::env::consts::ARCH
        )
    })?;
    let filter = SeccompFilter::new(
        denied,
        SeccompAction::Allow,
        SeccompAction::Errno(errno.unsigned_abs()),
        arch,
    );
    let program: seccompiler::BpfProgram = filter
        .and_then(TryInto::try_into)
        .map_err(|error| anyhow!("invalid list of system calls: {error}"))?;
    apply_filter(&program).map_err(install_error)
}
