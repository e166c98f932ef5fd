//! Examples of each step, reducer and function of FT.AGGREGATE. The results must not depend on the number of nodes.

use super::*;
use crate::Aggregation;

const MAX_BYTES: usize = 1 << 20;

impl Cluster {
    /// Returns the reply as text.
    pub(super) fn aggregate(&self, query: &str, options: Vec<Bytes>) -> Result<String, Error> {
        let aggregation =
            Aggregation::parse(&self.schema, &self.args(query.as_bytes(), options.into_iter()))?;
        let search = &aggregation.search;
        let budget = &mut Budget::of(100_000_000);
        let statistics = self.statistics(search, budget)?;
        let mut parts = Vec::new();
        let mut free_bytes = usize::MAX;
        for node in &self.nodes {
            let mut selection = node.select(search, self.scope(), budget)?;
            let mut partial = aggregation.begin(MAX_BYTES);
            aggregation.skip(&mut partial, selection.skipped);
            while !selection.is_empty() {
                let matches;
                (matches, selection) = node.next_matches(search, &statistics, &selection, 2, budget)?;
                let mut hits: Vec<_> = matches.into_iter().map(|found| found.hit).collect();
                for hit in &mut hits {
                    hit.fill(search, document(&self.keys[&hit.key]), &mut free_bytes)?;
                }
                aggregation.add(&mut partial, hits, budget)?;
            }
            parts.push(aggregation.encode(partial));
        }
        Ok(show(&aggregation.finish(parts, MAX_BYTES, budget)?.read(usize::MAX).into_reply(Protocol::Resp2)))
    }

    fn aggregated(&self, query: &str, options: &str) -> String {
        self.aggregate(query, options.split(' ').map(bytes).collect())
            .unwrap_or_else(|error| error.to_string())
    }
}

pub(super) fn orders(nodes: usize) -> Cluster {
    let mut orders = Cluster::new(
        nodes,
        "SCHEMA who TAG n NUMERIC note TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    let rows =
        [["a", "ann", "4", "x,y"], ["b", "bob", "10", "y"], ["c", "ann", "1", "z"], ["d", "ann", "7", "y"]];
    for (at, [key, values @ ..]) in rows.into_iter().enumerate() {
        let mut fields: Vec<_> = ["who", "n", "note"].into_iter().zip(values.map(bytes)).collect();
        fields.push(("v", blob(&[at as f32])));
        orders.set(key, &fields);
    }
    orders.set("e", &[("other", "1")]);
    orders.parameter = blob(&[3.0]);
    orders
}

/// Queries, their steps, and the replies.
pub(super) const PIPELINES: &[(&str, &str, &str)] = &[
    ("*", "LIMIT 0 0", "5"),
    ("*", "LOAD 1 @__key LIMIT 1 2", "5 (__key=b) (__key=c)"),
    ("@n:[7]", "LOAD 4 who n AS count", "1 (who=ann count=7)"),
    ("-@n>0", "LOAD *", "1 (other=1)"),
    ("*", "SORTBY 2 @n DESC MAX 2", "5 (n=10) (n=7)"),
    ("*", "SORTBY 4 @who DESC @n ASC LIMIT 1 9", "5 (who=ann n=1) (who=ann n=4) (who=ann n=7) ()"),
    ("*", "APPLY @n*2 AS m FILTER @m>8 SORTBY 1 @m", "2 (n=7 m=14) (n=10 m=20)"),
    ("*", "SORTBY 1 @n MAX 2 FILTER @n>1", "1 (n=4)"),
    ("*", "GROUPBY 1 @who REDUCE COUNT 0 AS c", "3 (who=Null c=1) (who=ann c=3) (who=bob c=1)"),
    ("*", "GROUPBY 0 REDUCE SUM 1 @n", "1 (__generated_aliassumn=22)"),
    ("*", "GROUPBY 0 REDUCE MIN 1 n AS a REDUCE MAX 1 n AS b REDUCE AVG 1 n AS c", "1 (a=1 b=10 c=5.5)"),
    ("@who:{ann}", "GROUPBY 0 REDUCE STDDEV 1 @n AS s REDUCE QUANTILE 2 @n 0.5 AS m", "1 (s=3 m=4)"),
    ("*", "GROUPBY 0 REDUCE COUNT_DISTINCT 1 @who AS c REDUCE TOLIST 1 @who AS l", "1 (c=2 l=ann bob)"),
    ("*", "GROUPBY 0 REDUCE FIRST_VALUE 4 @who BY @n DESC AS w", "1 (w=bob)"),
    ("*", "GROUPBY 0 REDUCE FIRST_VALUE 3 @note BY @n AS w", "1 (w=z)"),
    ("@who:{bob}", "GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @n 3 AS s", "1 (s=10)"),
    ("y", "APPLY split(@note) AS w GROUPBY 1 @w REDUCE COUNT 0 AS c", "2 (w=x c=1) (w=y c=3)"),
    ("*", "GROUPBY 1 @who REDUCE COUNT 0 AS c GROUPBY 1 @c REDUCE COUNT 0 AS k", "2 (c=1 k=2) (c=3 k=1)"),
    ("*=>[KNN 3 @v $v AS d]", "GROUPBY 1 @who REDUCE MAX 1 d AS far", "2 (who=ann far=1) (who=bob far=4)"),
    ("@v:[VECTOR_RANGE 1 $v]=>{$YIELD_DISTANCE_AS: d}", "SORTBY 1 @d", "2 (d=0) (d=1)"),
    ("z", "ADDSCORES SCORER DOCSCORE", "1 (__score=1)"),
];

/// Expressions, and their values for the document `a`.
pub(super) const EXPRESSIONS: &[(&str, &str)] = &[
    ("1 + 2 * 3 - 4 / 8", "6.5"),
    ("2 ^ 3 ^ 2 % 10", "2"),
    ("-(@n - 1e1)", "6"),
    ("@n >= 4 && !(@who == 'bob') || 0", "1"),
    ("@n == '4.0'", "1"),
    ("@n + null", "Null"),
    ("case(exists(@n), \"yes\", to_number('x'))", "yes"),
    ("floor(sqrt(@n + 1)) + ceil(log2(3)) + abs(-1)", "5"),
    ("format('%s: %s%%', upper(@who), @n)", "ANN: 4%"),
    ("substr('abcdef', -4, -1)", "cde"),
    ("strlen(lower('É')) + contains('abab', 'ab') + startswith(@note, 'x')", "5"),
    ("split(' a; b;;', ';')", "a b"),
    ("timefmt(1700000000)", "2023-11-14T22:13:20Z"),
    ("timefmt(month(1700000000), '%F %R')", "2023-11-01 00:00"),
    ("format('%s %s %s', year(1700000000), monthofyear(1700000000), dayofweek(1700000000))", "2023 10 2"),
    ("parsetime('2023-11-14', '%F') == day(1700000000)", "1"),
    ("geodistance('13.361389,38.115556', 15.087269, 37.502669)", "166274.26"),
];

pub(super) fn apply(orders: &Cluster, expression: &[u8]) -> Result<String, Error> {
    let steps = [
        b"APPLY",
        expression,
        b"AS",
        b"x",
        b"GROUPBY",
        b"0",
        b"REDUCE",
        b"FIRST_VALUE",
        b"1",
        b"x",
        b"AS",
        b"x",
    ];
    orders.aggregate("@n:[4]", steps.map(bytes).into())
}

#[test]
fn pipelines_give_the_same_rows_on_any_number_of_nodes() {
    for orders in (1..=3).map(orders) {
        for (query, steps, reply) in PIPELINES {
            assert_eq!(orders.aggregated(query, steps), *reply, "{query} {steps}");
        }
    }
}

#[test]
fn expressions_have_their_values() {
    let orders = orders(1);
    for (expression, value) in EXPRESSIONS {
        assert_eq!(apply(&orders, expression.as_bytes()), Ok(format!("1 (x={value})")), "{expression}");
    }
}

#[test]
fn an_error_names_its_cause() {
    let orders = orders(2);
    for (steps, cause) in [
        ("SORTBY 1 @x", "Property `x` not loaded nor in schema"),
        ("GROUPBY 1 @who FILTER @n>1", "Property `n` not loaded nor in pipeline"),
        ("GROUPBY 1 @who LOAD 1 @n", "cannot follow GROUPBY"),
        ("GROUPBY 0 REDUCE HLL 1 @n", "The reducer HLL is not supported"),
        ("GROUPBY 0 REDUCE QUANTILE 2 @n 2", "from 0 to 1"),
        ("APPLY matched_terms() AS x", "The function 'matched_terms' is not supported"),
        ("APPLY abs(1,2) AS x", "number of arguments"),
        ("APPLY n AS x", "a property begins with @"),
        ("APPLY @who+1 AS x", "Could not convert value to a number"),
        ("FILTER 1+", "expected a number"),
        (&format!("FILTER {}", "(".repeat(100_000)), "64 levels"),
        ("FILTER 1(", "expected an operator"),
    ] {
        let error = orders.aggregated("*", steps);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn only_the_groups_and_the_kept_rows_count_against_the_memory_limit() {
    let mut cluster = Cluster::new(1, "SCHEMA n NUMERIC");
    (0..20_000).for_each(|n| cluster.set(&n.to_string(), &[("n", n.to_string())]));
    assert_eq!(cluster.aggregated("*", "SORTBY 2 @n DESC MAX 1"), "20000 (n=19999)");
    assert_eq!(
        cluster.aggregated("*", "APPLY @n%2 AS k GROUPBY 1 @k REDUCE COUNT 0 AS c"),
        "2 (k=0 c=10000) (k=1 c=10000)"
    );
    for steps in ["LOAD 1 n", "GROUPBY 1 @n", "GROUPBY 0 REDUCE TOLIST 1 @n"] {
        assert_eq!(
            cluster.aggregated("*", steps),
            Error::AggregationTooLarge(MAX_BYTES).to_string(),
            "{steps}"
        );
    }
}
