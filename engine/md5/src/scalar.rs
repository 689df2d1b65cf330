//! MD5 in integer registers, for one body or a few interleaved bodies.
#![cfg_attr(
    any(target_arch = "x86_64", target_arch = "aarch64"),
    expect(
        unsafe_code,
        reason = "an empty piece of assembly keeps the compiler from changing the order of additions"
    )
)]

use crate::blocks::Block;
use crate::kernel::kernel;
use crate::steps::all_steps;

/// The number of bodies in a register.
const WIDTH: usize = 1;

kernel! { md5 }

/// Hashes blocks of one body. If this function were inlined, `bucketsctl profile` would show its time under
/// the name `Fn::call`.
#[inline(never)]
pub(crate) fn md5_alone(state: &mut [u32; 4], blocks: &[Block]) {
    let mut now = [*state];
    for block in blocks {
        let words = [block];
        all_steps!(now, words);
    }
    [*state] = now;
}

fn load(lanes: &[u32]) -> u32 {
    lanes[0]
}

fn store(lanes: &mut [u32], word: u32) {
    lanes[0] = word;
}

fn block_words<'a>(inputs: &[&'a [Block]], block: usize) -> &'a Block {
    &inputs[0][block]
}

fn word(block: &Block, at: usize) -> u32 {
    u32::from_le_bytes(block.as_chunks().0[at])
}

fn splat(value: u32) -> u32 {
    value
}

pub(crate) fn add(a: u32, b: u32) -> u32 {
    a.wrapping_add(b)
}

pub(crate) fn rotate<const BITS: i32>(word: u32) -> u32 {
    word.rotate_left(BITS.cast_unsigned())
}

/// Returns `sum` unchanged, but forces the compiler to compute `sum` before it adds the terms that depend on
/// the previous step. On amd64, the order that the compiler would choose takes 25 % longer.
pub(crate) fn early(sum: u32) -> u32 {
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    let mut sum = sum;
    #[cfg(target_arch = "x86_64")]
    // SAFETY: the assembly is only a comment.
    unsafe {
        std::arch::asm!("/* {0:e} */", inout(reg) sum, options(pure, nomem, nostack, preserves_flags));
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: the assembly is only a comment.
    unsafe {
        std::arch::asm!("/* {0:w} */", inout(reg) sum, options(pure, nomem, nostack, preserves_flags));
    }
    sum
}

// Each round function adds its MD5 mixing function of x, y and z to `sum`. x is the result of the previous
// step, so the expressions are arranged to keep as few operations as possible dependent on x.

fn round_1(sum: u32, x: u32, y: u32, z: u32) -> u32 {
    add(early(sum), (x & (y ^ z)) ^ z)
}

fn round_2(sum: u32, x: u32, y: u32, z: u32) -> u32 {
    add(early(add(sum, y & !z)), x & z)
}

fn round_3(sum: u32, x: u32, y: u32, z: u32) -> u32 {
    add(early(sum), x ^ early(y ^ z))
}

fn round_4(sum: u32, x: u32, y: u32, z: u32) -> u32 {
    add(early(sum), y ^ (x | !z))
}
