//! Checks the drift tests against the results of SciPy and River, which `golden/make.py` records.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use predis_model::drift::{Adwin, kolmogorov_smirnov, population_stability};
use serde_json::Value;

fn golden(what: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(include_str!("golden/statistics.json")).unwrap();
    all[what].as_array().unwrap().clone()
}

fn numbers(value: &Value) -> Vec<f64> {
    value.as_array().unwrap().iter().map(|number| number.as_f64().unwrap()).collect()
}

fn counts(value: &Value) -> Vec<u64> {
    value.as_array().unwrap().iter().map(|number| number.as_u64().unwrap()).collect()
}

#[test]
fn distances_and_their_chances_are_as_in_scipy() {
    for case in golden("ks") {
        let found = kolmogorov_smirnov(&numbers(&case["one"]), &numbers(&case["other"])).unwrap();
        let (statistic, p_value) = (case["statistic"].as_f64().unwrap(), case["p_value"].as_f64().unwrap());
        assert!((found.statistic - statistic).abs() < 1e-9, "{found:?}, not {statistic}");
        assert!((found.p_value - p_value).abs() < 1e-9, "{found:?}, not {p_value}");
    }
    assert_eq!(kolmogorov_smirnov(&[], &[1.0]), None);
    assert_eq!(kolmogorov_smirnov(&[f64::NAN], &[1.0]), None);
}

#[test]
fn stability_is_as_its_formula_says() {
    for case in golden("psi") {
        let found = population_stability(&counts(&case["one"]), &counts(&case["other"])).unwrap();
        assert!((found - case["index"].as_f64().unwrap()).abs() < 1e-9, "{found}");
    }
}

#[test]
fn changes_of_a_mean_are_seen_where_river_sees_them() {
    for case in golden("adwin") {
        let mut window = Adwin::new(0.002);
        let values = numbers(&case["values"]);
        let changes = (0..).zip(values).filter(|(_, value)| window.add(*value)).map(|(at, _)| at);
        assert_eq!(changes.collect::<Vec<u64>>(), counts(&case["changes"]));
        assert_eq!(window.len() as u64, case["width"].as_u64().unwrap());
    }
}
