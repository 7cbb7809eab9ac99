//! The gRPC door's methods for administration. Each family of methods has its own file.
//!
//! Release builds compile this crate without optimisation, so the data path must not call into it.

mod groups;
mod queues;
mod scheduled;
mod status;
mod topics;

use door_grpc::{MethodTable, unary};

/// The methods to pass to [`door_grpc::handler`].
#[rustfmt::skip]
pub static METHODS: MethodTable = &[
    ("/hark.v1.Hark/ListScheduled", unary!(scheduled::list)),
    ("/hark.v1.Hark/CancelScheduled", unary!(scheduled::cancel)),
    ("/hark.v1.Hark/CreateTopic", unary!(topics::create)),
    ("/hark.v1.Hark/ListTopics", unary!(topics::list)),
    ("/hark.v1.Hark/DescribeTopic", unary!(topics::describe)),
    ("/hark.v1.Hark/ConfigureTopic", unary!(topics::configure)),
    ("/hark.v1.Hark/SwitchMode", unary!(topics::switch_mode)),
    ("/hark.v1.Hark/DeleteTopic", unary!(topics::delete)),
    ("/hark.v1.Hark/ListGroups", unary!(groups::list)),
    ("/hark.v1.Hark/DescribeGroup", unary!(groups::describe)),
    ("/hark.v1.Hark/ResetGroup", unary!(groups::reset)),
    ("/hark.v1.Hark/DeleteGroup", unary!(groups::delete)),
    ("/hark.v1.Hark/CreateQueue", unary!(queues::create)),
    ("/hark.v1.Hark/ConfigureQueue", unary!(queues::configure)),
    ("/hark.v1.Hark/ListQueueMessages", unary!(queues::messages)),
    ("/hark.v1.Hark/Redrive", unary!(queues::redrive)),
    ("/hark.v1.Hark/DiscardFailed", unary!(queues::discard)),
    ("/hark.v1.Hark/Status", unary!(status::status)),
];
