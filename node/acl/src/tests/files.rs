//! ACL files: their syntax, ACL LOAD and ACL SAVE, and starts with files that are new, edited or stale.

use super::*;

const WIDE: &str = "user ann on >p ~* +get +set\nuser bob on >q ~* +get";
const NARROW: &str = "user ann on >p ~* +get";

fn list(text: &str) -> UserList {
    UserList::parse(text.as_bytes(), ChannelDefault::None).unwrap()
}

impl Cluster {
    fn with_two_nodes() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.apply(Action::IssueNode { member: member(2, VERSION) });
        cluster
    }

    /// Starts a node that has never loaded a file, and returns the users whose lines are skipped.
    fn start(&mut self, text: Option<&str>) -> Vec<String> {
        self.start_with(text.map(list))
    }

    fn start_with(&mut self, list: Option<UserList>) -> Vec<String> {
        self.start_node(&mut None, list)
    }

    /// Starts the node that remembers `loaded`.
    fn restart(&mut self, loaded: &mut Option<LoadedUsers>, text: &str) -> Vec<String> {
        self.start_node(loaded, Some(list(text)))
    }

    fn start_node(&mut self, loaded: &mut Option<LoadedUsers>, list: Option<UserList>) -> Vec<String> {
        for _ in 0..3 {
            match plan_startup(&self.0, list.as_ref(), loaded.as_ref(), None, 5).unwrap() {
                Startup { action: Some(action), .. } => self.apply(action),
                Startup { skipped, reserved, .. } => {
                    if let Some(after) = loaded_after_start(&self.0, list.as_ref(), loaded.as_ref()) {
                        *loaded = Some(LoadedUsers::decode(&after.encode()).unwrap());
                    }
                    return [skipped, reserved].concat();
                }
            }
        }
        panic!("the start does not end")
    }

    fn load(&mut self, text: &str) {
        if let Some(action) = list(text).action_to_load(&self.0, 5).unwrap() {
            self.apply(action);
        }
    }

    fn save(&mut self) -> String {
        let list = UserList::of_cluster(&self.0, None);
        self.apply(list.action_after_saving(&self.0).unwrap().unwrap());
        String::from_utf8(list.to_text()).unwrap()
    }

    fn remove(&mut self, name: &str) {
        self.apply(Action::RemoveUser { name: name.to_owned() });
    }
}

#[test]
fn files_may_come_from_any_editor_and_errors_show_no_password() {
    assert_eq!(
        list("\u{feff}# users\r\n\r\n  user\tann on  >p ~* +get \ruser bob on >q ~* +get\r\n").users.len(),
        2
    );
    let text =
        "user ann on hunter2\nuser >hunter2 on\nuser bob +nonsense\nhunter2\nuser cy\nuser cy <hunter2";
    let errors = UserList::parse(text.as_bytes(), ChannelDefault::None).unwrap_err();
    assert_eq!(errors.iter().map(|error| error.line).collect::<Vec<_>>(), [1, 2, 3, 4, 6]);
    assert!(!format!("{errors:?}").contains("hunter2") && errors[2].message.contains("+nonsense"));
}

#[test]
fn a_stale_file_restores_nothing_that_a_command_removed() {
    for mut cluster in [Cluster::new(), Cluster::with_two_nodes()] {
        cluster.start(Some(WIDE));
        assert!(cluster.may("ann", "set a 1") && cluster.may("bob", "get a"));
        cluster.set(DEFAULT, "ann -set").unwrap();
        cluster.set(DEFAULT, "default off").unwrap();
        cluster.remove("bob");
        let saved = cluster.save();
        // Adding a user makes the file new, but its other lines are still stale.
        for text in [WIDE, &format!("{WIDE}\nuser cy on >r ~* +get")] {
            assert_eq!(cluster.start(Some(text)), ["ann", "bob", "default"]);
            assert!(!cluster.may("ann", "set a 1") && !cluster.may("bob", "get a"));
            assert!(!cluster.user("default").enabled);
        }
        assert!(cluster.may("cy", "get a"));
        assert!(!cluster.start(Some(&saved)).iter().any(|name| name != "cy"));
    }
}

#[test]
fn another_channel_default_applies_to_unchanged_users_and_does_not_make_a_line_new() {
    for mut cluster in [Cluster::new(), Cluster::with_two_nodes()] {
        let text = format!("{WIDE}\nuser cy on >r +publish");
        cluster.start(Some(&text));
        cluster.set(DEFAULT, "ann -set").unwrap();
        cluster.remove("bob");
        assert_eq!(
            cluster.start_with(UserList::parse(text.as_bytes(), ChannelDefault::All).ok()),
            ["ann", "bob"]
        );
        assert!(
            cluster.may("cy", "publish news a")
                && !cluster.may("ann", "set a 1")
                && !cluster.may("bob", "get a")
        );
    }
}

#[test]
fn an_empty_file_never_opens_the_default_user_and_removes_no_user_of_other_nodes() {
    for (mut cluster, keeps_users) in [(Cluster::new(), false), (Cluster::with_two_nodes(), true)] {
        cluster.start(Some(&format!("{WIDE}\nuser default on >p ~* &* +@all")));
        assert!(cluster.start(Some("")).contains(&"default".to_owned()));
        assert!(!Definition::of_default_user(cluster.0.users().get("default"), None).nopass);
        assert_eq!(cluster.may("ann", "get a"), keeps_users);
    }
}

#[test]
fn an_edited_file_applies_and_the_file_before_it_is_then_stale() {
    for mut cluster in [Cluster::new(), Cluster::with_two_nodes()] {
        cluster.start(Some(WIDE));
        for text in [NARROW, WIDE] {
            cluster.start(Some(text));
            assert!(!cluster.may("ann", "set a 1") && !cluster.may("bob", "get a"));
        }
        cluster.load(WIDE);
        assert!(cluster.may("ann", "set a 1") && cluster.may("bob", "get a"));
    }
}

#[test]
fn an_earlier_file_on_a_new_node_takes_rights_away_only_on_a_sole_member() {
    for (mut cluster, keeps_rights) in [(Cluster::new(), false), (Cluster::with_two_nodes(), true)] {
        for text in [NARROW, WIDE, NARROW] {
            cluster.start(Some(text));
        }
        assert_eq!([cluster.may("ann", "set a 1"), cluster.may("bob", "get a")], [keeps_rights; 2]);
    }
}

#[test]
fn a_new_node_does_not_widen_a_user_that_a_command_has_changed() {
    let mut cluster = Cluster::with_two_nodes();
    cluster.set(DEFAULT, "ann on >p ~* +get").unwrap();
    assert_eq!(cluster.start(Some(WIDE)), ["ann"]);
    assert!(!cluster.may("ann", "set a 1") && cluster.may("bob", "get a"));
}

#[test]
fn users_return_with_a_file_that_was_left_out_once() {
    let mut cluster = Cluster::new();
    cluster.start(Some(WIDE));
    cluster.set(DEFAULT, "cy on >r ~* +get").unwrap();
    cluster.start(None);
    assert!(!cluster.may("ann", "get a") && cluster.may("cy", "get a"));
    cluster.start(Some(WIDE));
    assert!(cluster.may("ann", "get a") && cluster.may("cy", "get a"));
}

#[test]
fn a_node_whose_file_has_a_password_never_starts_without_one() {
    let mut cluster = Cluster::with_two_nodes();
    for _ in 0..2 {
        cluster.start(Some("user default on >p ~* &* +@all"));
        assert!(!Definition::of_default_user(cluster.0.users().get("default"), None).nopass);
        cluster.set(DEFAULT, "default nopass").unwrap();
    }
}

#[test]
fn files_leave_users_with_tokens_and_of_other_tenants_alone() {
    let mut cluster = Cluster::new();
    cluster.set(ADMIN, "ann on >a-token-of-some-length ~* &* +@read").unwrap();
    cluster.set(Author { tenant: TenantId(1), manages_tokens: true }, "bob on >p ~a +get").unwrap();
    let before = cluster.0.users().clone();
    assert_eq!(list(WIDE).conflict(&cluster.0), Some("ann"));
    assert_eq!(cluster.start(Some(WIDE)), ["ann", "bob"]);
    cluster.load("");
    assert_eq!(cluster.save(), "user default on nopass ~* &* +@all\n");
    assert_eq!(*cluster.0.users(), before);
}

#[test]
fn a_cluster_with_old_members_starts_only_with_the_lines_that_they_accept() {
    let cluster = Cluster::of_version(7);
    let plan = |text| plan_startup(&cluster.0, Some(&list(text)), None, None, 5);
    assert_eq!(plan("user default on nopass ~* +@all"), Ok(Startup::default()));
    assert_eq!(plan(NARROW), Err(ChangeError::ClusterTooOld));
}

#[test]
fn a_return_to_an_earlier_file_applies_in_both_directions() {
    for mut cluster in [Cluster::new(), Cluster::with_two_nodes()] {
        let mut node = None;
        for text in [NARROW, WIDE, NARROW, WIDE, NARROW] {
            assert_eq!(cluster.restart(&mut node, text), [""; 0]);
            assert_eq!([cluster.may("ann", "set a 1"), cluster.may("bob", "get a")], [text == WIDE; 2]);
        }
    }
}

#[test]
fn an_unchanged_file_neither_grants_nor_revokes() {
    for (stale, edited) in [(NARROW, WIDE), (WIDE, NARROW)] {
        let (mut cluster, mut first, mut second) = (Cluster::with_two_nodes(), None, None);
        cluster.restart(&mut first, stale);
        cluster.restart(&mut second, stale);
        cluster.restart(&mut first, edited);
        assert_eq!(cluster.restart(&mut second, stale), ["ann", "bob"]);
        assert_eq!([cluster.may("ann", "set a 1"), cluster.may("bob", "get a")], [edited == WIDE; 2]);
    }
}

#[test]
fn an_edit_that_another_node_has_applied_grants_nothing_again() {
    let (mut cluster, mut node) = (Cluster::with_two_nodes(), None);
    cluster.restart(&mut node, NARROW);
    cluster.load(WIDE);
    cluster.set(DEFAULT, "ann -set").unwrap();
    cluster.remove("bob");
    assert_eq!(cluster.restart(&mut node, WIDE), ["ann", "bob"]);
    assert!(!cluster.may("ann", "set a 1") && !cluster.may("bob", "get a"));
}

#[test]
fn the_revocations_of_an_edit_and_of_a_command_both_hold() {
    let (mut cluster, mut node) = (Cluster::with_two_nodes(), None);
    cluster.restart(&mut node, "user ann on >old ~a ~b ~c +get +set +del");
    cluster.set(DEFAULT, "ann resetpass >new resetkeys ~a ~c -set").unwrap();
    let passwords = Definition::of_user(cluster.user("ann")).passwords;
    assert_eq!(cluster.restart(&mut node, "user ann on >old ~a ~b ~d +get +set +incr"), ["ann"]);
    let allowed = ["get a", "get b", "get c", "get d", "set a 1", "del a", "incr a"]
        .map(|line| cluster.may("ann", line));
    assert_eq!(allowed, [true, false, false, true, false, false, true]);
    assert_eq!(Definition::of_user(cluster.user("ann")).passwords, passwords);
}

#[test]
fn an_emptied_file_removes_one_user_but_not_several() {
    for (text, keeps_users) in [(NARROW, false), (WIDE, true)] {
        let (mut cluster, mut node) = (Cluster::with_two_nodes(), None);
        for text in [text, "", ""] {
            cluster.restart(&mut node, text);
        }
        assert_eq!(cluster.may("ann", "get a"), keeps_users);
        cluster.restart(&mut node, "user cy on >r ~* +get");
        assert!(!cluster.may("ann", "get a"));
    }
}

#[test]
fn a_sole_member_that_remembers_its_file_gets_its_users_back_after_a_start_without_it() {
    let (mut cluster, mut node) = (Cluster::new(), None);
    cluster.restart(&mut node, WIDE);
    cluster.start_node(&mut node, None);
    assert!(!cluster.may("ann", "get a"));
    cluster.restart(&mut node, WIDE);
    assert!(cluster.may("ann", "get a"));
}

#[test]
fn a_damaged_record_of_the_loaded_users_is_noticed() {
    let bytes = LoadedUsers::new(&list(WIDE), &Cluster::new().0).encode();
    assert!((0..bytes.len() - 1).all(|len| LoadedUsers::decode(&bytes[..len]).is_none()));
}

#[test]
fn the_admin_with_the_first_token_gives_its_name_to_a_file() {
    const FILE: &str = "user admin on >p ~a +get";
    for apply in [Cluster::load, |cluster: &mut Cluster, text: &str| drop(cluster.start(Some(text)))] {
        let mut cluster = Cluster::new();
        cluster.set(ADMIN, "admin on >a-token-of-some-length ~* &* +@all").unwrap();
        let tokens = cluster.user("admin").tokens.clone();
        assert_eq!(list(FILE).conflict(&cluster.0), None);
        apply(&mut cluster, FILE);
        assert!(cluster.may("admin", "get a") && !cluster.may("admin", "get b"));
        assert_eq!((&cluster.user("predis-admin").tokens, cluster.user("admin").tokens.len()), (&tokens, 0));
    }
}

#[test]
fn long_names_and_other_alphabets_wait_for_the_upgrade() {
    for name in ["josé".to_owned(), "v".repeat(200)] {
        let text = format!("user {name} on >p ~* +get");
        let mut cluster = Cluster::new();
        cluster.start(Some(&text));
        assert!(cluster.may(&name, "get a"));
        let plan = plan_startup(&Cluster::of_version(8).0, Some(&list(&text)), None, None, 5);
        assert!(matches!(plan, Err(ChangeError::Rejected(_))));
    }
}

#[test]
fn rules_may_name_the_commands_of_modules_but_not_misspelt_ones() {
    list("user ann +@timeseries -@bloom +TS.ADD -bf.add +ft.config|get +sentinel|reset");
    for rule in ["+@timeserie", "+ts.ad", "-ft.agregate"] {
        assert!(UserList::parse(format!("user ann {rule}").as_bytes(), ChannelDefault::None).is_err());
    }
}

#[test]
fn an_earlier_file_on_new_disks_applies_once_every_member_has_it() {
    let mut cluster = Cluster::with_two_nodes();
    for (node, text, has_wide_rights) in [
        (1, NARROW, false),
        (2, NARROW, false),
        (1, WIDE, true),
        (2, WIDE, true),
        (1, NARROW, true),
        (2, NARROW, false),
    ] {
        cluster.apply(action_to_record_file(&cluster.0, predis_types::NodeId(node), &list(text)).unwrap());
        cluster.start(Some(text));
        assert_eq!([cluster.may("ann", "set a 1"), cluster.may("bob", "get a")], [has_wide_rights; 2]);
    }
}
