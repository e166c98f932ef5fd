//! Examples of each part of the query language, and of its errors.

use super::*;

pub(super) const SHOP: &str = "PREFIX 0 STOPWORDS 2 the for SCHEMA title TEXT WEIGHT 2 SORTABLE body TEXT NOSTEM INDEXEMPTY \
    tags TAG INDEXMISSING code TAG SEPARATOR ; CASESENSITIVE cost AS price NUMERIC \
    v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

pub(super) fn shop() -> Cluster {
    let mut shop = Cluster::new(2, SHOP);
    let rows = [
        ["a", "Running shoes", "red shoes for the road", "Sport, new-in", "X,1", "80"],
        ["b", "road map", "the red road runs north", "travel,New York", "x;y", "-1.5"],
        ["c", "Café run", "", "SPORT", "", "0"],
    ];
    for (at, [key, values @ ..]) in rows.into_iter().enumerate() {
        let mut fields: Vec<_> =
            ["title", "body", "tags", "code", "cost"].into_iter().zip(values.map(bytes)).collect();
        fields.push(("v", blob(&[at as f32, 0.0])));
        shop.set(key, &fields);
    }
    shop.set("d", &[("body", r"e\-mail covid-19")]);
    shop.set("invalid", &[("title", "road"), ("cost", "free")]);
    shop.parameter = blob(&[2.0, 0.5]);
    shop
}

pub(super) const QUERIES: &[(&str, &str)] = &[
    ("*", "abcd"),
    ("", ""),
    ("the", ""),
    ("the ROAD", "ab"),
    ("CAFÉ", "c"),
    ("run", "ac"),
    ("runs", "abc"),
    ("\"run\"", "c"),
    ("@title:road", "b"),
    ("@title|body:(map | shoes)", "ab"),
    ("@title:road north", "b"),
    ("\"red road\"", "b"),
    ("\"shoes for the road\"", "a"),
    ("\"map red\"", ""),
    ("road @title:\"the\"", ""),
    ("@body:\"\"", "c"),
    ("sho*", "a"),
    ("*ing", "a"),
    ("*ort*", "b"),
    ("w'r?ad'", "ab"),
    ("@title:(w'*n*g')", "a"),
    ("@tags:{w'new?[iy]*'}", ""),
    ("@tags:{w'n*k'}", "b"),
    ("(road red)=>{$slop: 0}", "b"),
    ("(road red)=>{$slop: 1}", "ab"),
    ("(road red)=>{$slop: 1; $inorder: true}", ""),
    ("%cafe%", "c"),
    ("%%nroth%%", "b"),
    ("%nroth%", ""),
    (r"e\-mail", "d"),
    ("mail", ""),
    ("covid-19?", "d"),
    ("<red>map", "b"),
    ("red map | café", "bc"),
    ("-map road", "a"),
    ("road ~map", "ab"),
    ("(road)=>{$weight: 2;}", "ab"),
    ("@tags:{sport}", "ac"),
    (r"@tags:{ new\-in | new york }", "ab"),
    ("@tags:{\"new-in\"}", "a"),
    ("@tags:{new*}", "ab"),
    ("@tags:{new}", ""),
    ("-@tags:{sport}", "bd"),
    ("ismissing(@tags)", "d"),
    (r"@code:{X\,1}", "a"),
    ("@code:{X}", ""),
    ("@price:[-inf +inf]", "abc"),
    ("@price:[(0 inf]", "a"),
    ("@price:[(-1.5 -0]", "c"),
    ("@price:[80 0]", ""),
    ("@price:[8e1]", "a"),
    ("@price>=0 @price != 80", "c"),
    ("*=>[KNN 2 @v $v]", "bc"),
    ("(@tags:{sport})=>[KNN 5 @v $v EF_RUNTIME 20 AS d]", "ac"),
    ("*=>[KNN 0 @v $v]", ""),
    ("@v:[VECTOR_RANGE 1.25 $v]=>{$YIELD_DISTANCE_AS: d} road", "b"),
    ("@v:[VECTOR_RANGE 1 $v] | shoes", "ac"),
];

#[test]
fn queries_find_their_documents() {
    let shop = shop();
    for (query, keys) in QUERIES {
        assert_eq!(shop.matches(query, "").concat(), *keys, "{query}");
    }
}

#[test]
fn options_change_what_a_query_means() {
    let shop = shop();
    for (query, options, keys) in [
        ("-map road", "DIALECT 1", "acd"),
        ("@title:road north", "DIALECT 1", ""),
        ("@title:café|road", "DIALECT 1", "bc"),
        ("@price:[0 99] (map) | (café)", "DIALECT 1", "c"),
        ("(@body:'road red the')", "DIALECT 1", "ab"),
        ("(@body:'road red')", "", ""),
        ("(@title:'sho*')", "DIALECT 1", "a"),
        ("run", "VERBATIM", "c"),
        ("the road", "NOSTOPWORDS", ""),
        ("road", "INFIELDS 1 title", "b"),
        ("red road", "SLOP 0 INORDER", "b"),
        ("*", "INKEYS 2 a x", "a"),
        ("*", "FILTER price (0 100", "a"),
        ("@tags:{$t} @price:[-$n $n]", "PARAMS 4 t SPORT n 5", "c"),
        ("@tags:{$t}", "PARAMS 2 t sport|travel", ""),
    ] {
        assert_eq!(shop.matches(query, options).concat(), keys, "{query} {options}");
    }
}

#[test]
fn results_are_sorted_and_have_the_requested_fields() {
    let shop = shop();
    for (query, options, reply) in [
        ("*", "NOCONTENT SORTBY price", "4 b c a d"),
        ("*", "RETURN 0 SORTBY price DESC", "4 a c b d"),
        ("*", "NOCONTENT SORTBY title LIMIT 1 2 WITHSORTKEYS", "4 b $road map a $running shoes"),
        ("*", "LIMIT 0 0", "4"),
        ("map", "RETURN 6 price price nothing cost AS c", "1 b (price=-1.5 c=-1.5)"),
        ("covid", "", r"1 d (body=e\-mail covid-19)"),
        ("*=>[KNN 2 @v $v]", "RETURN 1 __v_score", "2 c (__v_score=0.25) b (__v_score=1.25)"),
        ("*=>[KNN 2 @v $v]", "NOCONTENT SORTBY price DESC LIMIT 0 1", "2 c"),
        // Two of four documents have the word, and the mean length is 17/4. It counts 3 of 6 words in b, and 1 of 5 in a.
        ("road", "NOCONTENT WITHSCORES", "2 b 1.001 a 0.646"),
    ] {
        assert_eq!(shop.reply(query, options), reply, "{query} {options}");
    }
}

#[test]
fn a_parameter_with_several_words_needs_all_of_them() {
    let mut shop = shop();
    for (text, keys) in [
        ("Red, ROAD!", "ab"),
        ("the red map", "b"),
        ("map | shoes", ""),
        ("-road", "ab"),
        ("?", ""),
        ("“red” — road？", "ab"),
        ("red\\ map", "b"),
        ("…", ""),
    ] {
        shop.parameter = bytes(text);
        assert_eq!(shop.matches("$v", "").concat(), keys, "{text}");
    }
}

#[test]
fn a_clause_scores_only_the_documents_that_match_it() {
    let shop = shop();
    let score_of_b = |query| shop.results(query, "WITHSCORES INKEYS 1 b").hits[0].score;
    assert_eq!(score_of_b("map | (red shoes)"), score_of_b("map"));
    assert_eq!(score_of_b("map ~(road @tags:{sport})"), score_of_b("map"));
    assert!(score_of_b("map | (red road)") > score_of_b("map"));
}

#[test]
fn points_are_found_within_a_radius() {
    let mut places = Cluster::new(2, "SCHEMA at GEO");
    for (key, point) in
        [("a", "13.361389,38.115556"), ("b", "15.087269 37.502669"), ("c", "179.99,0"), ("d", "0,91")]
    {
        places.set(key, &[("at", point)]);
    }
    for (query, options, keys) in [
        ("*", "", "abc"),
        ("@at:[15 37 100 km]", "", "b"),
        ("@at:[15 37 200 km]", "", "ab"),
        ("-@at:[15 37 100 mi]", "", "ac"),
        ("@at:[-179.99 0 3000 m]", "", "c"),
        ("*", "GEOFILTER at 15 37 100 km", "b"),
    ] {
        assert_eq!(places.matches(query, options).concat(), keys, "{query} {options}");
    }
    assert!(places.reply("@at:[15 37 1 parsec]", "").contains("use m, km, mi or ft"));
}

#[test]
fn an_index_with_a_new_field_keeps_its_documents() {
    let mut cluster = Cluster::new(1, "SCHEMA t TAG");
    cluster.set("a", &[("t", "x"), ("n", "1")]);
    cluster.set("b", &[("t", "x"), ("n", "2")]);
    cluster.schema = Arc::new(schema("SCHEMA t TAG n NUMERIC").unwrap());
    cluster.nodes[0].extend(&cluster.schema);
    assert_eq!(cluster.matches("@t:{x}", ""), ["a", "b"]);
    cluster.set("b", &[("t", "x"), ("n", "2")]);
    assert_eq!(cluster.matches("@t:{x} @n:[2]", ""), ["b"]);
}

#[test]
fn json_paths_may_match_several_values() {
    let mut cluster = Cluster::new(
        1,
        "ON JSON SCHEMA $.t AS t TAG $.n[*] AS n NUMERIC $..s AS s TEXT \
         $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP",
    );
    cluster.set("a", &[("$", r#"{"t":["x,y",null,true],"n":[1.0,9],"s":"one","o":{"s":"two"},"v":[1,2]}"#)]);
    cluster.set("b", &[("$", r#"{"t":null,"s":"one two"}"#)]);
    for (at, invalid) in
        [r#"{"t":1}"#, r#"{"n":["1"]}"#, r#"{"v":[1]}"#, r#"{"v":[1,1e99]}"#].iter().enumerate()
    {
        cluster.set(&at.to_string(), &[("$", invalid)]);
    }
    for (query, keys) in
        [("*", "ab"), (r"@t:{x\,y} @t:{true} @n:[9 9]", "a"), ("@n:[2 8]", ""), ("\"one two\"", "b")]
    {
        assert_eq!(cluster.matches(query, "").concat(), keys, "{query}");
    }
    assert_eq!(cluster.reply("@n:[1]", "RETURN 4 n s $.o o"), r#"1 a (n=1 s=one $.o={"s":"two"})"#);
    assert_eq!(cluster.reply("@n:[1]", "RETURN 1 s DIALECT 3"), r#"1 a (s=["one","two"])"#);
    assert_eq!(cluster.nodes[0].summary(&[]).failures, 4);
}

#[test]
fn an_expired_document_is_hidden_before_it_is_removed() {
    let mut shop = shop();
    let fields = shop.keys[&b"a"[..]].clone();
    let partition = partition_of(b"a");
    shop.node_of(partition).set(partition, b"a", Document { expire_at_ms: Some(5), ..document(&fields) });
    for (now_ms, reply) in [(5, "4 a b c d"), (6, "3 b c d")] {
        shop.now_ms = now_ms;
        assert_eq!(shop.reply("*", "NOCONTENT"), reply);
    }
    shop.node_of(partition).set(partition, b"a", document(&fields));
    assert_eq!(shop.reply("*", "NOCONTENT"), "4 a b c d");
}

#[test]
fn an_error_names_its_cause() {
    let shop = shop();
    for (query, options, cause) in [
        ("@nothing:x", "", "Unknown field at offset 0 near nothing"),
        ("@tags:sport", "", "a TAG field"),
        ("@title:{x}", "", "a TEXT field"),
        ("@tags:{}", "", "expected a tag"),
        ("@tags:{a*b}", "", "expected '}'"),
        ("@price:[1 x]", "", "'x' is not a number"),
        ("men's runner's", "", "escape an apostrophe"),
        ("(road", "", "expected ')'"),
        ("road)", "", "expected the end"),
        ("(road)=>{$phonetic: true}", "", "$PHONETIC is not supported"),
        ("road", "HIGHLIGHT", "HIGHLIGHT is not supported"),
        ("road", "SCORER HAMMING", "SCORER HAMMING is not supported"),
        ("road", "SORTBY x", "Property `x`"),
        ("road", "RETURN 2 a", "fewer than 2"),
        ("*=>[KNN 1 @v $x]", "", "No such parameter `x`"),
        ("*=>[KNN 1 @v $x]", "PARAMS 2 x abc", "blob size (3) does not match index's expected size (8)"),
        ("*=>[KNN 1 @v $v AS price]", "", "already exists"),
        (&"(".repeat(100_000), "", "128 levels"),
    ] {
        let error = shop.reply(query, options);
        assert!(error.contains(cause), "{error}");
    }
    for (definition, cause) in [
        ("ON HASH", "No schema"),
        ("SCHEMA a TAG a TEXT", "Duplicate field"),
        ("SCHEMA a GEOSHAPE", "GEOSHAPE is not supported"),
        ("FILTER x SCHEMA a TAG", "FILTER is not supported"),
        ("ON JSON SCHEMA $[ TAG", "Invalid JSONPath"),
        ("SCHEMA a VECTOR FLAT 2 TYPE INT32", "TYPE INT32 is not supported"),
        ("SCHEMA a VECTOR FLAT 4 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2", "DISTANCE_METRIC is not among"),
    ] {
        let error = schema(definition).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(schema("SCHEMA name TEXT weight NUMERIC").unwrap().fields.len(), 2);
}

/// Older Snowball stemmers panic on the first of these words.
#[test]
fn words_are_found_in_every_language() {
    for (language, _) in crate::text::LANGUAGES {
        let mut cluster = Cluster::new(1, &format!("LANGUAGE {language} SCHEMA body TEXT"));
        let words = "ισαισα Häuser книгами İstanbul";
        cluster.set("a", &[("body", words)]);
        assert_eq!(cluster.matches(words, ""), ["a"], "{language}");
    }
}
