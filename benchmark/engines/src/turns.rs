//! Measures Tetralog alone, in turns with the same program of another build. `benchmark/beside/pair.ts` gives them.

use std::io::stdin;
use std::path::Path;

use crate::report::MEASURES;
use crate::{COMPETITORS, fill, round};

pub fn measure(stores: &Path, rounds: usize) {
    let own = COMPETITORS.iter().filter(|competitor| competitor.name.starts_with("tetralog"));
    own.clone().for_each(|competitor| fill(stores, competitor));
    for competitor in std::iter::repeat_n(own, rounds).flatten() {
        println!("turn");
        stdin().read_line(&mut String::new()).unwrap();
        for ((measure, _), value) in MEASURES.iter().zip(round(stores, competitor)) {
            let (measurement, unit) = measure.rsplit_once(", ").unwrap();
            let contender = competitor.name;
            println!(
                r#"value {{"measurement":"{measurement}","contender":"{contender}","unit":"{unit}","value":{value}}}"#
            );
        }
    }
}
