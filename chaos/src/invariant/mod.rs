//! What must hold, one file each.
//!
//! An invariant sees every observation in order, and may poll the world between ticks. The first violation ends the
//! run.

mod availability;
mod busy_stays_up;
mod committed_copies;
mod converged;
mod damaged_files;
mod definition;
mod durable;
mod expiry;
mod fail_stop;
mod failovers;
mod home_serves;
mod isolated;
mod isolation;
mod lease_fences;
mod linearizable;
mod log_durable;
mod log_keeps_replicas;
mod losses;
mod metadata_linearizable;
mod models;
mod moves;
mod needless_eviction;
mod needless_loss;
mod no_lost_data;
mod one_acknowledger;
mod one_lease_holder;
mod primaries_stay_home;
mod queue;
mod queued_writes;
mod recovered;
mod remote_catches_up;
mod replica_resumes;
mod replicas_equal;
mod restore_complete;
mod rollouts;
mod scripts_finish;
mod search;
mod smart_client;
mod staleness;
mod steps_aside;
mod transactions;
mod voters_spread;
mod votes;

pub use definition::Invariant;

/// Creates all invariants for a new run.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(metadata_linearizable::MetadataLinearizable::default()),
        Box::new(converged::Converged::default()),
        Box::new(fail_stop::FailStop::default()),
        Box::new(one_lease_holder::OneLeaseHolder),
        Box::new(lease_fences::NoLeaseAfterVerdict),
        Box::new(votes::VotesNeverRegress::default()),
        Box::new(no_lost_data::NoLostData::default()),
        Box::new(linearizable::Linearizable::default()),
        Box::new(durable::Durable::default()),
        Box::new(one_acknowledger::OneAcknowledger::default()),
        Box::new(expiry::Expiry::default()),
        Box::new(staleness::Staleness::default()),
        Box::new(committed_copies::CommittedCopies::default()),
        Box::new(isolated::IsolatedIsSilent::default()),
        Box::new(recovered::Recovered::default()),
        Box::new(transactions::Transactions::default()),
        Box::new(queue::Queue::default()),
        Box::new(models::OneSplit::default()),
        Box::new(models::OnlyCheckedModels::default()),
        Box::new(models::NoModelWithoutLease::default()),
        Box::new(models::ModelsMoveOn::default()),
        Box::new(rollouts::Rollouts),
        Box::new(needless_loss::NoNeedlessLoss::default()),
        Box::new(needless_eviction::NoNeedlessEviction::default()),
        Box::new(busy_stays_up::BusyStaysUp),
        Box::new(isolation::Isolation::default()),
        Box::new(scripts_finish::ScriptsFinish::default()),
        Box::new(moves::Moves::default()),
        Box::new(log_durable::LogDurable::default()),
        Box::new(replicas_equal::ReplicasEqual),
        Box::new(damaged_files::DamagedFilesKept::default()),
        Box::new(queued_writes::NoQueuedAck::default()),
        Box::new(steps_aside::BadDiskStepsAside::default()),
        Box::new(log_keeps_replicas::LogKeepsReplicas::default()),
        Box::new(replica_resumes::ReplicaResumes::default()),
        Box::new(primaries_stay_home::PrimariesStayHome::default()),
        Box::new(voters_spread::VotersSpread),
        Box::new(home_serves::HomeServes::default()),
        Box::new(remote_catches_up::RemoteCatchesUp::default()),
        Box::new(smart_client::StreamSkipsNothing::default()),
        Box::new(smart_client::NearCacheBounded::default()),
        Box::new(smart_client::GapsReported::default()),
        Box::new(restore_complete::RestoreComplete::default()),
        Box::new(search::SearchAgrees::default()),
        Box::new(availability::NoFailoverInStall::default()),
        Box::new(availability::NoErrorInStall::default()),
        Box::new(availability::ReplicasStayInSync::default()),
    ]
}
