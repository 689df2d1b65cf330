//! Unwinds a copy of a thread's stack into a call stack, using the tables that compilers emit for exception
//! handling (`.eh_frame`). Frame pointers are not required.

use crate::modules::{KERNEL_CODE, Module};
use buckets_env::real::{Registers, Sample};
use framehop::{CacheNative, ExplicitModuleSectionInfo, UnwindRegsNative, UnwinderNative};
use object::{Object, ObjectSection, ObjectSegment, ReadCache, ReadRef};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// The maximum number of frames per stack. A deeper stack loses its outermost callers.
const DEPTH_MAX: usize = 512;

pub(crate) struct Stacks {
    unwinder: UnwinderNative<Vec<u8>>,
    cache: CacheNative,
}

impl Stacks {
    /// Loads the unwind tables of `modules`. A module whose tables cannot be read is skipped, so its
    /// functions may appear without callers.
    pub(crate) fn new(modules: &[Module]) -> Stacks {
        let mut unwinder = UnwinderNative::new();
        for module in modules {
            let Some(sections) = sections_of(module) else {
                tracing::debug!(module = module.name, "no unwind tables can be read");
                continue;
            };
            let name = module.name.clone();
            let addresses = module.addresses.clone();
            unwinder.add_module(framehop::Module::new(name, addresses.clone(), addresses.start, sections));
        }
        Stacks { unwinder, cache: CacheNative::new() }
    }

    /// Unwinds a sample. Returns the address of the interrupted instruction, followed by the addresses of the
    /// calls that led to it, innermost first.
    pub(crate) fn addresses(&mut self, sample: &Sample<'_>) -> Vec<u64> {
        let Sample { registers, stack, .. } = sample;
        let mut read = |address: u64| {
            let at = address.checked_sub(registers.stack).and_then(|at| usize::try_from(at).ok()).ok_or(())?;
            let word = stack.get(at..).and_then(|rest| rest.first_chunk()).ok_or(())?;
            Ok(u64::from_ne_bytes(*word))
        };
        let start = unwind_registers(registers);
        let mut frames = self.unwinder.iter_frames(registers.instruction, start, &mut self.cache, &mut read);
        let mut addresses = Vec::new();
        while let Ok(Some(frame)) = frames.next()
            && addresses.len() < DEPTH_MAX
        {
            addresses.push(frame.address_for_lookup());
        }
        addresses
    }
}

#[cfg(target_arch = "x86_64")]
fn unwind_registers(registers: &Registers) -> UnwindRegsNative {
    UnwindRegsNative::new(registers.instruction, registers.stack, registers.frame)
}

#[cfg(target_arch = "aarch64")]
fn unwind_registers(registers: &Registers) -> UnwindRegsNative {
    // Libraries that are built with pointer authentication store a signature above the lower 48 bits of a
    // return address. The mask removes that signature.
    let mask = framehop::aarch64::PtrAuthMask(u64::MAX >> 16);
    UnwindRegsNative::new_with_ptr_auth_mask(mask, registers.link, registers.stack, registers.frame)
}

fn sections_of(module: &Module) -> Option<ExplicitModuleSectionInfo<Vec<u8>>> {
    if module.name == KERNEL_CODE {
        let Range { start, end } = module.addresses;
        let mut content = vec![0; usize::try_from(end - start).ok()?];
        File::open("/proc/self/mem").ok()?.read_exact_at(&mut content, start).ok()?;
        return Some(sections(&object::File::parse(&*content).ok()?));
    }
    // `ReadCache` reads only the parts of the file that are needed, because most of an executable's file is
    // debug information.
    let content = ReadCache::new(File::open(module.path()).ok()?);
    Some(sections(&object::File::parse(&content).ok()?))
}

fn sections<'data, R: ReadRef<'data>>(file: &object::File<'data, R>) -> ExplicitModuleSectionInfo<Vec<u8>> {
    let range = |name| {
        let section = file.section_by_name(name)?;
        Some(section.address()..section.address() + section.size())
    };
    let content = |name| Some(file.section_by_name(name)?.data().ok()?.to_vec());
    ExplicitModuleSectionInfo {
        base_svma: first_address(file),
        text_svma: range(".text"),
        got_svma: range(".got"),
        eh_frame_svma: range(".eh_frame"),
        eh_frame: content(".eh_frame"),
        eh_frame_hdr_svma: range(".eh_frame_hdr"),
        eh_frame_hdr: content(".eh_frame_hdr"),
        ..ExplicitModuleSectionInfo::default()
    }
}

/// Returns the lowest virtual address of the file's segments. The address is 0 for a position-independent
/// file.
pub(crate) fn first_address<'data>(file: &impl Object<'data>) -> u64 {
    file.segments().map(|segment| segment.address()).min().unwrap_or(0)
}
