//! A cell that remembers which source line borrowed it.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::panic::Location;

/// A `RefCell` shared by the kit and students' code. If it is still borrowed when other code needs
/// it, the panic names the line that borrowed it, not the one that failed.
#[derive(Debug, Default)]
pub struct SharedCell<T> {
    cell: RefCell<T>,
    borrowed_at: Cell<Option<&'static Location<'static>>>,
}

/// The rest of the panic message, which follows the location of the borrow.
pub const STILL_BORROWED: &str = ": the value borrowed here is still borrowed when other code \
                                  needs it; drop the borrow before you .await";

impl<T> SharedCell<T> {
    /// Creates a cell that is not borrowed.
    pub fn new(value: T) -> Self {
        SharedCell { cell: RefCell::new(value), borrowed_at: Cell::new(None) }
    }

    /// Works like [`RefCell::borrow`].
    ///
    /// # Panics
    /// Panics if it is mutably borrowed.
    #[track_caller]
    pub fn borrow(&self) -> Ref<'_, T> {
        // Of overlapping borrows, remember the first: the others come and go while its task waits.
        if self.cell.try_borrow_mut().is_ok() {
            self.borrowed_at.set(Some(Location::caller()));
        }
        self.cell.try_borrow().unwrap_or_else(|_| self.panic_already_borrowed())
    }

    /// Works like [`RefCell::borrow_mut`].
    ///
    /// # Panics
    /// Panics if it is borrowed.
    #[track_caller]
    pub fn borrow_mut(&self) -> RefMut<'_, T> {
        let borrowed = self.cell.try_borrow_mut().unwrap_or_else(|_| self.panic_already_borrowed());
        self.borrowed_at.set(Some(Location::caller()));
        borrowed
    }

    #[track_caller]
    fn panic_already_borrowed(&self) -> ! {
        let at = self.borrowed_at.get().unwrap_or(Location::caller());
        panic!("{}:{}{STILL_BORROWED}", at.file(), at.line())
    }
}

#[cfg(test)]
mod tests {
    use super::{STILL_BORROWED, SharedCell};
    use crate::panic_message;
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
            let panic =
                catch_unwind(AssertUnwindSafe(|| cell.borrow_mut())).expect_err("a conflict");
            assert_eq!(panic_message(&*panic), format!("{}:{line}{STILL_BORROWED}", file!()));
        }
    }
}
