//! The space that others may use beside the store.

use super::Store;

impl Store {
    /// Returns how many bytes of the file system others could take before space is low, as of the last [`Store::tick`].
    pub fn spare_bytes(&self) -> u64 {
        let budget = &self.shared.budget;
        budget.available_bytes().unwrap_or(0).min(budget.free_bytes())
    }
}
