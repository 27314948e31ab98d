//! Linux with the GNU C library. The linker prefers the functions defined here over the library's
//! functions of the same name.

// Newer compilers compare these definitions with the standard library's declarations. `syscall` is
// variadic there, which a definition cannot be with the oldest supported compiler.
#![allow(unknown_lints, invalid_runtime_symbol_definitions, suspicious_runtime_symbol_definitions)]

use crate::kernel::{FATAL_SIGNALS, forbids_blocking, futex_deadline, on_stop, virtual_time};
use crate::state::{Misuse, STATE, Stuck, draw, note_misuse, park_forever, with_blocking_allowed};
use libc::{
    c_int, c_long, c_uint, c_void, clockid_t, pthread_attr_t, pthread_t, size_t, ssize_t, timespec,
};
use std::backtrace::Backtrace;
use std::io::Write;
use std::mem::{MaybeUninit, transmute, zeroed};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Size of the stack for handling signals, including those caused by a stack overflow.
const SIGNAL_STACK_BYTES: usize = 1 << 20;
/// An invalid access within this distance of the stack's end counts as a stack overflow.
const MAX_OVERFLOW_BYTES: usize = 64 << 10;

/// Returns the address of the C library's original function. Every version of the GNU C library has
/// the functions used here.
fn library_function(name: &std::ffi::CStr) -> usize {
    // SAFETY: the name is null-terminated.
    unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) as usize }
}

/// The C library's original function. Unsafe, because the given type must match the function's
/// signature.
///
/// The address is not protected by a lock, because locks themselves use these functions to wait. If
/// two threads look it up at the same time, both find the same address.
macro_rules! real {
    ($name:literal as $kind:ty) => {{
        static REAL: AtomicUsize = AtomicUsize::new(0);
        if REAL.load(Ordering::Relaxed) == 0 {
            REAL.store(library_function($name), Ordering::Relaxed);
        }
        transmute::<usize, $kind>(REAL.load(Ordering::Relaxed))
    }};
}

// SAFETY (for all functions below): the signatures match the library's, and the caller's guarantees
// are passed on.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    match virtual_time(clock) {
        Some(now) => {
            // SAFETY: the caller provides a valid pointer to a `timespec`.
            unsafe { time.write(now) };
            0
        }
        // SAFETY: guaranteed by the caller.
        _ => unsafe {
            real!(c"clock_gettime" as unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int)(
                clock, time,
            )
        },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    STATE.with(|state| {
        if !state.enabled.get() {
            // SAFETY: guaranteed by the caller. The library has this function only since 2.25.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as ssize_t };
        }
        // SAFETY: the caller provides a buffer of this length.
        let bytes =
            unsafe { std::slice::from_raw_parts_mut(buffer.cast::<MaybeUninit<u8>>(), length) };
        for chunk in bytes.chunks_mut(8) {
            let random = draw(state).to_le_bytes();
            for (byte, random) in chunk.iter_mut().zip(random) {
                byte.write(random);
            }
        }
        length as ssize_t
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    remaining: *mut timespec,
) -> c_int {
    if STATE.with(forbids_blocking) {
        // SAFETY: the caller provides a valid `timespec`.
        let time = unsafe { &*time };
        note_misuse(Misuse::Sleep(Duration::new(time.tv_sec as u64, time.tv_nsec as u32)));
        return 0;
    }
    type Real = unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
    // SAFETY: guaranteed by the caller.
    unsafe { real!(c"clock_nanosleep" as Real)(clock, flags, time, remaining) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, remaining: *mut timespec) -> c_int {
    // SAFETY: guaranteed by the caller.
    let error = unsafe { clock_nanosleep(libc::CLOCK_REALTIME, 0, time, remaining) };
    if error == 0 { 0 } else { crate::kernel::fail_with(error) }
}

type StartRoutine = extern "C" fn(*mut c_void) -> *mut c_void;

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    thread: *mut pthread_t,
    attributes: *const pthread_attr_t,
    start: StartRoutine,
    argument: *mut c_void,
) -> c_int {
    if STATE.with(forbids_blocking) {
        note_misuse(Misuse::Thread);
        return libc::EAGAIN;
    }
    type Real = unsafe extern "C" fn(
        *mut pthread_t,
        *const pthread_attr_t,
        StartRoutine,
        *mut c_void,
    ) -> c_int;
    // SAFETY: guaranteed by the caller.
    unsafe { real!(c"pthread_create" as Real)(thread, attributes, start, argument) }
}

/// The standard library uses this function to wait for locks, and some crates use it to get random
/// bytes. The C library's version is variadic, but the kernel reads at most six arguments.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    arg1: c_long,
    arg2: c_long,
    arg3: c_long,
    arg4: c_long,
    arg5: c_long,
    arg6: c_long,
) -> c_long {
    type Real =
        unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;
    // SAFETY: this is the function's type.
    let real = unsafe { real!(c"syscall" as Real) };
    if number == libc::SYS_getrandom && STATE.with(|state| state.enabled.get()) {
        // SAFETY: guaranteed by the caller.
        return unsafe { getrandom(arg1 as *mut c_void, arg2 as size_t, arg3 as c_uint) as c_long };
    }

    // Pass on every call except a futex wait by a node's code. For a futex, `arg1` is its address,
    // `arg2` the operation, `arg3` the expected value and `arg4` the timeout.
    let is_wait =
        matches!(arg2 as c_int & libc::FUTEX_CMD_MASK, libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET);
    if number != libc::SYS_futex || !is_wait || !STATE.with(forbids_blocking) {
        // SAFETY: guaranteed by the caller.
        return unsafe { real(number, arg1, arg2, arg3, arg4, arg5, arg6) };
    }

    // A node's code is about to wait. With a timeout, that is misuse, and it times out at once.
    let timeout = arg4 as *const timespec;
    if !timeout.is_null() {
        note_misuse(Misuse::Wait);
        // Advance the thread's clock to the deadline, or the caller would wait again.
        // SAFETY: the caller provides a valid `timespec`.
        let time = unsafe { &*timeout };
        STATE.with(|state| {
            state.now.set(state.now.get().max(futex_deadline(arg2 as c_int, time, state.now.get())))
        });
        return crate::kernel::fail_with(libc::ETIMEDOUT).into();
    }

    // Without a timeout, wait in real time up to the limit, because another run's thread may hold
    // the lock briefly, for example to print.
    let relative_wait = c_long::from(arg2 as c_int & !libc::FUTEX_CMD_MASK | libc::FUTEX_WAIT);
    let limit = STATE.with(|state| state.lock_wait.get());
    let limit = timespec {
        tv_sec: limit.as_secs() as libc::time_t,
        tv_nsec: limit.subsec_nanos() as c_long,
    };
    loop {
        // SAFETY: the caller provides the futex word, and `limit` is a local variable.
        let result =
            unsafe { real(number, arg1, relative_wait, arg3, &raw const limit as c_long, 0, 0) };
        if result == 0 || errno::errno().0 != libc::ETIMEDOUT {
            return result;
        }
        // The thread is stuck, unless it waits for standard output, whose reader may be slow.
        if !with_blocking_allowed(|| Backtrace::force_capture().to_string()).contains("io::stdio") {
            park_forever(Stuck::Lock);
        }
    }
}

/// Terminates the program. Code under test must not do that, because the remaining tests would
/// count as passed.
#[unsafe(no_mangle)]
unsafe extern "C" fn exit(code: c_int) -> ! {
    if STATE.with(|state| state.enabled.get()) {
        park_forever(Stuck::Exit);
    }
    // SAFETY: this is the function's type.
    unsafe { real!(c"exit" as unsafe extern "C" fn(c_int) -> !)(code) }
}

/// When several threads exit, the standard library lets the first one terminate the program, and
/// blocks the others forever in `pause`.
#[unsafe(no_mangle)]
unsafe extern "C" fn pause() -> c_int {
    if STATE.with(|state| state.enabled.get()) {
        park_forever(Stuck::Exit);
    }
    // SAFETY: this is the function's type.
    unsafe { real!(c"pause" as unsafe extern "C" fn() -> c_int)() }
}

/// Terminates the program. Works even after a protected thread has tried to exit, in which case the
/// standard library would wait for that thread forever.
pub fn end_program(code: u8) -> ! {
    // Ignore errors: the reader may already be gone.
    let _ = std::io::stdout().flush();
    // SAFETY: this thread is not protected, so the library's own function terminates the program.
    unsafe { exit(c_int::from(code)) }
}

/// Redirects standard output to standard error.
pub fn divert_output() {
    // SAFETY: both file descriptors are open; if not, the call fails without changing anything.
    unsafe { libc::dup2(libc::STDERR_FILENO, libc::STDOUT_FILENO) };
}

/// Lets another thread measure this thread's CPU time and stop it.
#[derive(Debug)]
pub struct ThreadMonitor {
    clock: clockid_t,
    thread: c_long,
}

impl ThreadMonitor {
    /// Creates a monitor for the current thread, or returns `None` if that is not supported.
    pub fn for_current_thread() -> Option<ThreadMonitor> {
        let mut clock = 0;
        // SAFETY: a thread may query its own clock.
        let result = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &mut clock) };
        // SAFETY: this call has no arguments. The function `gettid` exists only since glibc 2.30.
        let thread = unsafe { libc::syscall(libc::SYS_gettid) };
        if result == 0 { Some(ThreadMonitor { clock, thread }) } else { None }
    }

    /// Returns the CPU time that the thread has used, or `None` once it has exited.
    pub fn cpu_time(&self) -> Option<Duration> {
        // SAFETY: an all-zero `timespec` is valid.
        let mut time: timespec = unsafe { zeroed() };
        // SAFETY: `time` is valid. If the thread has ended, its clock is unknown, and the call
        // merely returns an error.
        let result = unsafe { clock_gettime(self.clock, &mut time) };
        if result != 0 {
            return None;
        }
        Some(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    /// Reports the thread as stuck in a loop, and parks it forever. Does nothing if the thread is
    /// not protected. This can take several attempts, because the thread may be inside the
    /// allocator.
    pub fn stop_loop(&self) {
        // SAFETY: an unprotected thread ignores the signal, and a thread that has exited does not
        // receive it.
        unsafe {
            libc::syscall(libc::SYS_tgkill, libc::getpid(), self.thread as c_int, libc::SIGURG)
        };
    }
}

/// The previous handlers for the fatal signals.
static PREVIOUS_ACTIONS: OnceLock<[libc::sigaction; FATAL_SIGNALS.len()]> = OnceLock::new();

/// Reports that this thread's stack is almost exhausted, and parks the thread. This raises a
/// signal, because signal handlers have a separate stack.
pub(crate) fn stack_is_full() {
    // SAFETY: [`on_fault`] handles this signal.
    unsafe { libc::raise(libc::SIGSEGV) };
}

/// Handles a fatal signal: parks a protected thread, and leaves any other to the previous handler.
extern "C" fn on_fault(signal: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    // SAFETY: the kernel fills in this structure.
    let (was_raised, address) =
        unsafe { ((*info).si_code == libc::SI_TKILL, (*info).si_addr() as usize) };
    let index = FATAL_SIGNALS.iter().position(|fatal| fatal.number == signal).unwrap_or(0);

    if STATE.with(|state| state.enabled.get()) {
        // The stack has overflowed if `stack_is_full` raised the signal, or if the address is near
        // the stack's end.
        let stack_bottom = STATE.with(|state| state.stack_bottom.get());
        let is_near_stack_end = address.abs_diff(stack_bottom) < MAX_OVERFLOW_BYTES;
        if signal == libc::SIGSEGV && (was_raised || is_near_stack_end) {
            park_forever(Stuck::Stack);
        }
        park_forever(Stuck::Signal(FATAL_SIGNALS[index].cause));
    }

    // The fault did not occur in a run. Restore the previous handler, which receives the signal
    // when the fault recurs.
    if let Some(previous) = PREVIOUS_ACTIONS.get() {
        // SAFETY: this action was returned by the system.
        unsafe { libc::sigaction(signal, &previous[index], null_mut()) };
    }
}

/// Installs the signal handlers, once per process.
fn install_handlers() {
    static ONCE: OnceLock<()> = OnceLock::new();
    ONCE.get_or_init(|| {
        // SAFETY: an all-zero action is valid, and both handlers have the types that their flags
        // require.
        unsafe {
            let mut action: libc::sigaction = zeroed();
            action.sa_sigaction = on_stop as extern "C" fn(c_int) as usize;
            action.sa_flags = libc::SA_RESTART;
            libc::sigaction(libc::SIGURG, &action, null_mut());

            // Save the previous handlers of the fatal signals before replacing them.
            let mut previous: [libc::sigaction; FATAL_SIGNALS.len()] = zeroed();
            action.sa_sigaction =
                on_fault as extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void) as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            for (signal, previous) in FATAL_SIGNALS.iter().zip(&mut previous) {
                libc::sigaction(signal.number, null(), previous);
            }
            let _ = PREVIOUS_ACTIONS.set(previous);
            for signal in FATAL_SIGNALS {
                libc::sigaction(signal.number, &action, null_mut());
            }
        }
    });
}

thread_local! {
    /// The stack on which signals are handled.
    static SIGNAL_STACK: std::cell::RefCell<Vec<u8>> = const { std::cell::RefCell::new(Vec::new()) };
}

/// Determines where this thread's stack ends, and gives the thread a separate stack for signals.
pub(crate) fn begin() {
    install_handlers();
    // SAFETY: a thread may query its own attributes.
    unsafe {
        let mut attributes = zeroed();
        let mut lowest_address = null_mut();
        let mut size = 0;
        if libc::pthread_getattr_np(libc::pthread_self(), &mut attributes) == 0 {
            libc::pthread_attr_getstack(&attributes, &mut lowest_address, &mut size);
            libc::pthread_attr_destroy(&mut attributes);
        }
        STATE.with(|state| state.stack_bottom.set(lowest_address as usize));
    }
    // Pages that are never touched cost nothing.
    SIGNAL_STACK.set(vec![0; SIGNAL_STACK_BYTES]);
    use_signal_stack(SIGNAL_STACK.with_borrow_mut(|stack| stack.as_mut_ptr().cast()), 0);
}

pub(crate) fn end() {
    use_signal_stack(null_mut(), libc::SS_DISABLE);
    SIGNAL_STACK.take();
}

fn use_signal_stack(ss_sp: *mut c_void, ss_flags: c_int) {
    // SAFETY: the memory from `begin` is freed only after `end` has disabled the stack.
    unsafe {
        libc::sigaltstack(
            &libc::stack_t { ss_sp, ss_flags, ss_size: SIGNAL_STACK_BYTES },
            null_mut(),
        )
    };
}

/// Forks this process. Returns true in the child, which has only this thread.
pub fn fork() -> std::io::Result<bool> {
    // SAFETY: the C library releases its own locks in the child, and callers have no other thread
    // that holds a lock.
    let pid = unsafe { libc::fork() };
    if pid < 0 { Err(std::io::Error::last_os_error()) } else { Ok(pid == 0) }
}

/// Keeps this process from writing files, opening sockets and starting programs, and keeps its
/// siblings from reading its memory. Returns false if the system does not support that.
pub fn confine() -> bool {
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    return false;
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    {
        let mut filter = crate::seccomp::filter();
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        let (off, on): (c_long, c_long) = (0, 1);
        let mode = c_long::from(libc::SECCOMP_MODE_FILTER);
        // SAFETY: the arguments have the types that prctl(2) lists, and the kernel copies the
        // filter.
        unsafe {
            libc::prctl(libc::PR_SET_DUMPABLE, off) == 0
                && libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, off, off, off) == 0
                && libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) == 0
        }
    }
}

/// Returns whether crates that look up `getrandom` by name get this crate's implementation.
pub(crate) fn is_getrandom_interposed() -> bool {
    // SAFETY: the name is null-terminated.
    let symbol = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"getrandom".as_ptr()) };
    std::ptr::eq(symbol, getrandom as *const c_void)
}
