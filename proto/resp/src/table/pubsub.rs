//! The command table entries for Pub/Sub commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Publish, 3, Group::Pubsub, "2.0.0")
        .syntax("channel message")
        .summary("Sends a message to the subscribers of a channel")
        .complexity("O(N), where N is the number of subscribers, patterns and nodes")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Pubsub])
        .retry(Retry::Ambiguous)
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::Spublish, 3, Group::Pubsub, "7.0.0")
        .syntax("shardchannel message")
        .summary("Sends a message to the subscribers of a sharded channel")
        .complexity("O(N), where N is the number of subscribers, patterns and nodes")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Pubsub])
        .key(1, &[KeyFlag::NotKey])
        .retry(Retry::Ambiguous)
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::Subscribe, -2, Group::Pubsub, "2.0.0")
        .syntax("channel...")
        .summary("Subscribes to channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Psubscribe, -2, Group::Pubsub, "2.0.0")
        .syntax("pattern...")
        .summary("Subscribes to the channels that match patterns")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Ssubscribe, -2, Group::Pubsub, "7.0.0")
        .syntax("shardchannel...")
        .summary("Subscribes to sharded channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .keys_between(1, -1, &[KeyFlag::NotKey])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Unsubscribe, -1, Group::Pubsub, "2.0.0")
        .syntax("[channel...]")
        .summary("Unsubscribes from channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Punsubscribe, -1, Group::Pubsub, "2.0.0")
        .syntax("[pattern...]")
        .summary("Unsubscribes from patterns")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Sunsubscribe, -1, Group::Pubsub, "7.0.0")
        .syntax("[shardchannel...]")
        .summary("Unsubscribes from sharded channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .keys_between(1, -1, &[KeyFlag::NotKey])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Pubsub, -2, Group::Pubsub, "2.8.0")
        .summary("A container for commands that inspect subscriptions")
        .complexity("Depends on the subcommand")
        .subcommands(PUBSUB),
];

static PUBSUB: &[CommandSpec] = &[
    CommandSpec::new(CommandId::PubsubChannels, -2, Group::Pubsub, "2.8.0")
        .syntax("[pattern]")
        .summary("Lists the channels that have subscribers")
        .complexity("O(N)")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PubsubNumpat, 2, Group::Pubsub, "2.8.0")
        .summary("Counts the patterns that have subscribers")
        .complexity("O(1)")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PubsubNumsub, -2, Group::Pubsub, "2.8.0")
        .syntax("[channel...]")
        .summary("Counts the subscribers of channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PubsubShardchannels, -2, Group::Pubsub, "7.0.0")
        .syntax("[pattern]")
        .summary("Lists the sharded channels that have subscribers")
        .complexity("O(N)")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PubsubShardnumsub, -2, Group::Pubsub, "7.0.0")
        .syntax("[shardchannel...]")
        .summary("Counts the subscribers of sharded channels")
        .complexity("O(1) for each element")
        .flags(&[Flag::Pubsub, Flag::Loading, Flag::Stale])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PubsubHelp, 2, Group::Pubsub, "6.2.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
