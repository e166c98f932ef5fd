//! The syntax of rules, the permission check and `rename-command`.

use super::*;
use crate::patterns::{Access, Patterns};
use predis_resp::{Role, commands, glob_matches};
use predis_types::{Rng, SplitMix64};

fn define(rules: &str) -> Result<Definition, RuleError> {
    let mut definition = Definition::new(ChannelDefault::None);
    definition.apply(&words(rules), ChannelDefault::None).map_err(|invalid| invalid.error)?;
    Ok(definition)
}

fn check_rules(rules: &str, command: &str) -> Result<(), Denied> {
    check(&Permissions::of_definition(&define(rules).unwrap()), command)
}

#[test]
fn commands_keys_and_channels_are_checked() {
    let key = |name: &'static str| Err(Denied::Key(name.into()));
    let channel = |name: &'static str| Err(Denied::Channel(name.into()));
    for (rules, command, expected) in [
        ("", "ping", Err(Denied::Command("ping"))),
        ("", "auth secret", Ok(())),
        ("+@all", "get a", key("a")),
        ("+@all -@string +get ~a*", "get ab", Ok(())),
        ("+@all -@string +get ~a*", "set ab 1", Err(Denied::Command("set"))),
        ("+config -config|set", "config set a b", Err(Denied::Command("config|set"))),
        ("+select|0", "select 0", Ok(())),
        ("+select|0", "select 1", Err(Denied::Command("select"))),
        ("+@all %W~a", "set a 1", Ok(())),
        ("+@all %W~a", "set a 1 get", key("a")),
        ("+@all %W~a", "exists a", Ok(())),
        ("+@all %R~a", "bitfield a get u8 0", Ok(())),
        ("+@all %R~a", "bitfield a get u8 0 set u8 0 1", key("a")),
        ("+@all %R~a %W~b", "copy a b", Ok(())),
        ("(+@all %R~a) (+@all %W~b)", "copy a b", key("b")),
        ("+@all ~a", "xreadgroup group group reader streams b >", key("b")),
        ("+@all ~a", "sort a by nosort", Ok(())),
        ("+@all ~a", "sort a by w*", Err(Denied::SortOption("BY"))),
        ("+@all ~a", "sort a store a get #", Err(Denied::SortOption("GET"))),
        ("+@all %R~*", "sort a by w*", Ok(())),
        ("+@all ~emb:*", "predis.lookupids emb:1: 1 0 0 8 0", Ok(())),
        ("+@all ~emb:?", "predis.lookupids emb: 1 0 0 8 0", key("emb:")),
        ("+@all %R~emb:*", "predis.putids emb: 1 0 0 8", key("emb:")),
        ("+@all ~emb:*", "predis.lookup 0 8 lengths keys", key("predis.lookup")),
        ("+@all ~a", "partition watch 0 a b", key("b")),
        ("+@all &news.*", "spublish news.1 text", Ok(())),
        ("+@all &news.*", "subscribe news.1 other", channel("other")),
        ("+@all &news.*", "psubscribe news.*", Ok(())),
        ("+@all &news.*", "psubscribe news.1*", channel("news.1*")),
        ("+@all", "unsubscribe other", Ok(())),
    ] {
        assert_eq!(check_rules(rules, command), expected, "{rules}: {command}");
    }
}

#[test]
fn partition_subcommands_follow_the_commands_whose_work_they_do() {
    for (rules, command, is_allowed) in [
        ("+@all -flushall", "partition flush 0", false),
        ("+@all -flushall", "partition flushdb 0", true),
        ("+@read -keys", "partition keys 0 *", false),
        ("-keys +@read", "partition keys 0 *", true),
        ("+dbsize", "partition len 0", true),
        ("+@all -partition", "partition len 0", false),
        ("+subscribe", "partition resubscribe", true),
        ("+psubscribe", "partition resubscribe", true),
        ("+ssubscribe", "partition resubscribe", true),
        ("+subscribe|news", "partition resubscribe", true),
        ("+@all -subscribe -@fast -partition", "partition resubscribe", true),
        ("+@all -subscribe -psubscribe -ssubscribe", "partition resubscribe", false),
        ("+publish", "partition resubscribe", false),
    ] {
        assert_eq!(check_rules(rules, command).is_ok(), is_allowed, "{rules}: {command}");
    }
}

#[test]
fn the_rules_of_a_role_allow_exactly_its_commands() {
    for role in [Role::ReadOnly, Role::ReadWrite, Role::Operator, Role::Admin] {
        let shown: Vec<String> = Selector::of_role(role).to_stored();
        for selector in [Selector::of_role(role), define(&shown.join(" ")).unwrap().root().clone()] {
            let all = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
            for spec in all.filter(|spec| spec.subcommands.is_empty() || spec.check_arity(1).is_ok()) {
                assert_eq!(
                    selector.commands.contains(spec.id),
                    spec.role <= role,
                    "{} for {role:?}",
                    spec.name
                );
            }
        }
    }
}

#[test]
fn invalid_rules_get_redis_errors() {
    for (rules, error) in [
        ("+nonsense", RuleError::UnknownName),
        ("+@nonsense", RuleError::UnknownName),
        ("-select|0", RuleError::UnknownName),
        ("+config|nonsense", RuleError::UnknownName),
        ("+config|get|port", RuleError::ArgumentOfSubcommand),
        ("~* ~a", RuleError::PatternAfterAllKeys),
        ("&* &a", RuleError::PatternAfterAllChannels),
        ("%~a", RuleError::Syntax),
        ("%RR~a", RuleError::Syntax),
        ("(on)", RuleError::Syntax),
        ("(+get", RuleError::UnmatchedParenthesis),
        ("<absent", RuleError::NoSuchPassword),
        ("#abc", RuleError::InvalidDigest),
        ("db=0", RuleError::Syntax),
    ] {
        assert_eq!(define(rules).err(), Some(error), "{rules}");
    }
    assert!(define("+memory|doctor -failover +@array alldbs").is_ok());
}

#[test]
fn every_accepted_definition_survives_a_file_and_the_metadata() {
    let pieces: Vec<&[u8]> =
        "+ - @ get config |set select |0 read all ~ %R~ %W~ %RW~ & * ( ) \" ' \\ [ on >p nopass reset"
            .split(' ')
            .map(str::as_bytes)
            .chain([&b"\xff"[..], b" ", b"\n"])
            .collect();
    let mut rng = SplitMix64::new(1);
    let mut with_selectors = 0;
    for _ in 0..3_000 {
        let mut definition = Definition::new(ChannelDefault::None);
        for _ in 0..40 {
            let inner: Vec<u8> = (0..=rng.below(3))
                .flat_map(|_| pieces[rng.below(pieces.len() as u64) as usize])
                .copied()
                .collect();
            let rule = if rng.below(6) == 0 { [b"(", &inner[..], b")"].concat() } else { inner };
            let mut changed = definition.clone();
            if changed.apply(&[rule], ChannelDefault::None).is_ok() {
                definition = changed;
            }
        }
        with_selectors += definition.other_selectors().len().min(1);
        let line = definition.line("ann");
        let read = UserList::parse(&line, ChannelDefault::All).map(|list| list.users["ann"].clone());
        assert_eq!(read.as_ref(), Ok(&definition), "{}", line.escape_ascii());
        let stored = set_user::stored_user("ann", &definition, None, 0).unwrap();
        assert_eq!(Definition::of_user(&stored), definition);
    }
    assert!(with_selectors > 500, "{with_selectors}");
}

#[test]
fn compiled_patterns_match_as_globs_do() {
    let mut rng = SplitMix64::new(2);
    let mut text = |alphabet: &[u8]| -> Vec<u8> {
        let common = vec![b'k'; rng.below(11) as usize / 5 * 5];
        let rest: Vec<u8> =
            (0..rng.below(4)).map(|_| alphabet[rng.below(alphabet.len() as u64) as usize]).collect();
        [common, rest].concat()
    };
    let mut matched = 0;
    for _ in 0..100_000 {
        let (pattern, name) = (text(b"ak**?[]\\"), text(b"ak*\0"));
        let mut patterns = Patterns::NONE;
        patterns.add(&pattern, Access::READ, RuleError::Syntax).unwrap();
        let matches = glob_matches(&pattern, &name);
        assert_eq!(patterns.allows(&name, Access::READ), matches, "{pattern:?} {name:?}");
        matched += usize::from(matches);
    }
    assert!(matched > 5_000, "{matched}");
}

#[test]
fn commands_can_be_disabled_renamed_and_swapped() {
    let mut renames = Renames::default();
    for (name, new_name) in
        [("FLUSHALL", ""), ("get", "tmp"), ("keys", "GET"), ("tmp", "read"), ("failover", "")]
    {
        renames.rename(name.as_bytes(), new_name.as_bytes()).unwrap();
    }
    let resolve = |name: &str| match renames.resolve(name.as_bytes()) {
        Resolved::Unchanged => "unchanged",
        Resolved::Hidden => "hidden",
        Resolved::Alias(spec) => spec.name,
    };
    let names = ["flushall", "get", "READ", "keys", "tmp", "set", "partition", ""];
    assert_eq!(
        names.map(resolve),
        ["hidden", "keys", "get", "hidden", "unchanged", "unchanged", "hidden", "unchanged"]
    );
    assert!(renames.rename(b"flushall", b"x").is_err() && renames.rename(b"set", b"del").is_err());
}
