//! A map with one value per server.

use tracecheck_schema::Server;

/// Per-server values, created on first mutable access.
#[derive(Clone, Debug, Default)]
pub(crate) struct PerServer<T>(Vec<T>);

impl<T: Default> PerServer<T> {
    #[inline]
    pub(crate) fn get(&self, Server(number): Server) -> Option<&T> {
        self.0.get(usize::from(number))
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, Server(number): Server) -> &mut T {
        let number = usize::from(number);
        if self.0.len() <= number {
            self.grow(number + 1);
        }
        &mut self.0[number]
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        self.0.resize_with(len, T::default);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut()
    }

    /// Iterates over all servers up to the highest-numbered one that has a value.
    pub(crate) fn servers(&self) -> impl Iterator<Item = Server> + use<T> {
        (0..self.0.len()).filter_map(|number| u8::try_from(number).ok().map(Server))
    }
}
