//! Wraps the system allocator and counts the bytes that protected threads allocate.

use crate::state::{STATE, Stuck, park_forever};
use std::alloc::{GlobalAlloc, Layout, System};

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The minimum free stack space for calling the system allocator, even though it needs only a few
/// hundred bytes.
const MIN_STACK_BYTES: usize = 32 << 10;

/// Runs `call`, which calls the system allocator, and adds `bytes` to the count.
fn count_allocation<T>(bytes: isize, call: impl FnOnce() -> T) -> T {
    STATE.with(|state| {
        if !state.enabled.get() {
            return call();
        }

        // Report a stack that is almost full now. If it overflowed inside the allocator, the
        // allocator's lock would stay held, and reporting the problem requires memory.
        // The address of a local variable shows how far the stack has grown.
        let stack_marker = 0_u8;
        let free_stack = (&raw const stack_marker).addr().saturating_sub(state.stack_bottom.get());
        if free_stack < MIN_STACK_BYTES {
            crate::platform::stack_is_full();
        }

        let allocated = state.allocated.get() + bytes;
        state.allocated.set(allocated);
        state.total_allocated.set(state.total_allocated.get().wrapping_add(bytes.max(0) as u64));
        if allocated > state.memory_limit.get() {
            park_forever(Stuck::Memory);
        }

        state.in_allocator.set(true);
        let result = call();
        state.in_allocator.set(false);
        result
    })
}

// The casts are lossless, because a layout's size always fits in an isize.
//
// SAFETY: every call is forwarded to the system allocator unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        count_allocation(layout.size() as isize, || unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        count_allocation(layout.size() as isize, || unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: guaranteed by the caller.
        count_allocation(-(layout.size() as isize), || unsafe { System.dealloc(pointer, layout) });
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let growth = size as isize - layout.size() as isize;
        // SAFETY: guaranteed by the caller.
        count_allocation(growth, || unsafe { System.realloc(pointer, layout, size) })
    }
}
