//! Callbacks that the front end and the program provide to the engine. They are installed after a core has
//! started.

use crate::api::{EventHandler, ReportExpirations};
use crate::stats::activity::{CountActivity, ProfileCpu, ReadTrace};
use crate::stats::figures::CollectFigures;
use crate::stats::report::CertificateExpiry;
use crate::stats::report::CheckSpace;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[derive(Default)]
pub(crate) struct Hooks {
    /// Delivers events.
    pub(crate) event_handler: RefCell<Option<Rc<dyn EventHandler>>>,
    pub(crate) expirations: RefCell<Option<ReportExpirations>>,
    pub(crate) is_site_confirmed: RefCell<Option<Box<dyn Fn() -> bool>>>,
    pub(crate) check_space: Cell<Option<CheckSpace>>,
    pub(crate) activity: RefCell<Option<CountActivity>>,
    pub(crate) certificates: RefCell<Option<Box<dyn Fn() -> CertificateExpiry>>>,
    pub(crate) figures: RefCell<Option<CollectFigures>>,
    pub(crate) trace: RefCell<Option<ReadTrace>>,
    pub(crate) profile_cpu: RefCell<Option<ProfileCpu>>,
}
