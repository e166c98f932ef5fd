//! What clients receive without asking each time: published messages, keyspace notifications and invalidations.

pub(crate) mod channels;
pub(crate) mod notifications;
pub(crate) mod ordering;
pub(crate) mod subscriber_input;
pub(crate) mod subscribers;
pub(crate) mod tracking;
