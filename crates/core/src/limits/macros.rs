//! Makes the constants and the table of `limits.rs` from the same rows.

macro_rules! key {
    () => {
        None
    };
    ($key:literal) => {
        Some($key)
    };
}

macro_rules! is_internal {
    () => {
        false
    };
    (internal) => {
        true
    };
}

macro_rules! limits {
    ($($group:literal {
        $($(#[$attribute:meta])* $constant:ident: $type:ty = $value:expr, $name:literal, $unit:literal $($internal:ident)? $(, key $key:literal)?, $reason:literal;)*
    })*) => {
        $($(
            #[doc = $reason]
            #[doc = concat!("\n\nUnit: ", $unit, ".")]
            $(#[$attribute])*
            pub const $constant: $type = $value;
        )*)*

        /// All bounds, in the order in which people read about them.
        pub const ALL: &[Limit] = &[
            $($(Limit {
                group: $group,
                name: $name,
                default: $constant as u64,
                unit: $unit,
                key: key!($($key)?),
                is_internal: is_internal!($($internal)?),
                reason: $reason,
            },)*)*
        ];
    };
}
