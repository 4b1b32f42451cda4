//! How much freed memory glibc's allocator keeps for a broker.

use std::time::Duration;

const TRIM_INTERVAL: Duration = Duration::from_secs(10);

/// Lets glibc keep up to 32 MiB of freed memory. Otherwise it returns the buffer of each request to the kernel, which
/// clears the pages again for the next. Freeing a mapped block raises both of its thresholds; see mallopt(3).
pub(crate) fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(16 << 20)));
}

/// Allows an arena for each worker instead of eight for each core, unless the operator has set a limit. Tasks move
/// between threads, and what is free in one arena cannot be used in another. Call it before threads start.
pub(crate) fn share_arenas(workers: usize) {
    let is_tuned = std::env::var("GLIBC_TUNABLES").is_ok_and(|all| all.contains("malloc.arena_max"));
    if !is_tuned && std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        limit_arenas(workers);
    }
}

/// Returns whether the limit was accepted.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no mallopt")]
fn limit_arenas(count: usize) -> bool {
    use std::ffi::c_int;
    const M_ARENA_MAX: c_int = -8;
    // SAFETY: this is the signature in mallopt(3). The function takes the allocator's lock, and any arguments.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    c_int::try_from(count).is_ok_and(|count| mallopt(M_ARENA_MAX, count) == 1)
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn limit_arenas(_: usize) -> bool {
    false
}

/// Returns free pages to the kernel from time to time. By itself glibc shrinks an arena only at its end. Any thread can
/// fill a cache, so each of the arenas would keep the most that it has ever held.
pub(crate) async fn trim_regularly() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        let _ = tokio::task::spawn_blocking(trim).await;
    }
}

/// Returns whether any page was released.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no malloc_trim")]
fn trim() -> bool {
    // SAFETY: this is the signature in malloc_trim(3). The function is thread-safe, and takes any argument.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0) == 1
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim() -> bool {
    false
}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    #[test]
    fn glibc_accepts_a_limit_of_arenas() {
        assert!(super::limit_arenas(16));
        assert!(!super::limit_arenas(usize::MAX));
    }

    #[test]
    fn holes_between_live_blocks_are_released() {
        let mut blocks = std::hint::black_box(Vec::from_iter((0..200_u8).map(|number| vec![number; 50_000])));
        blocks.retain(|block| block[0] % 2 == 1);
        assert!(super::trim());
        assert!(blocks.iter().all(|block| block[25_000] % 2 == 1));
    }
}
