//! Tests the message of a conflicting borrow.

use labrpc::{STILL_BORROWED, SharedCell, panic_message};
use std::panic::{AssertUnwindSafe, catch_unwind};

#[test]
fn a_conflict_names_the_borrow_that_is_still_held() {
    let cell = SharedCell::new(0);
    for later_borrows in 0..3 {
        *cell.borrow_mut() += 1;
        let (_held, line) = (cell.borrow(), line!());
        for _ in 0..later_borrows {
            drop(cell.borrow());
        }
        let panic = catch_unwind(AssertUnwindSafe(|| cell.borrow_mut())).expect_err("a conflict");
        assert_eq!(panic_message(&*panic), format!("{}:{line}{STILL_BORROWED}", file!()));
    }
}
