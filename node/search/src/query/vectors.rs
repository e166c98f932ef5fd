//! Parses the clauses on VECTOR fields.

use super::parse::Parser;
use super::{Filter, VectorClause};
use crate::args::{Args, integer, non_negative};
use crate::error::{Error, excerpt};
use crate::schema::FieldKind;
use crate::vector::Effort;

const MAX_VECTOR_CLAUSES: usize = 16;

impl Parser<'_> {
    /// Parses what follows `=>[` in `filter=>[KNN count @field $vector ...]`, and returns the count.
    pub(super) fn nearest(&mut self) -> Result<usize, Error> {
        self.scanner.expect("KNN")?;
        let count = integer("KNN", &self.scanner.value()?, 0..=usize::MAX)?;
        self.scanner.expect("@")?;
        let field = self.field()?;
        let mut clause = self.vector(field, f32::INFINITY)?;
        clause.name = Some([b"__", &self.schema.fields[field].name[..], b"_score"].concat().into());
        while !self.scanner.accept("]") {
            let name = excerpt(&self.scanner.word()?).to_ascii_uppercase();
            clause.set(&name, self.scanner.value()?)?;
        }
        for (name, value) in self.scanner.attributes()? {
            clause.set(&name, value)?;
        }
        self.vectors.push(clause);
        Ok(count)
    }

    /// Parses what follows the keyword in `@field:[VECTOR_RANGE radius $vector]`.
    pub(super) fn near(&mut self, field: usize) -> Result<Filter, Error> {
        let radius = non_negative("VECTOR_RANGE", &self.scanner.value()?)?;
        let clause = self.vector(field, radius as f32)?;
        self.scanner.expect("]")?;
        self.vectors.push(clause);
        Ok(Filter::Near(self.vectors.len() - 1))
    }

    fn vector(&mut self, field: usize, radius: f32) -> Result<VectorClause, Error> {
        let FieldKind::Vector(options) = self.schema.fields[field].kind else {
            return Err(self.scanner.error("KNN needs a VECTOR field"));
        };
        if self.vectors.len() == MAX_VECTOR_CLAUSES {
            return Err(self.scanner.error(format!("the query has more than {MAX_VECTOR_CLAUSES} vectors")));
        }
        self.scanner.peek();
        let blob =
            self.scanner.parameter()?.ok_or_else(|| self.scanner.error("pass the vector in PARAMS"))?;
        let values = options.decode(&blob).map_err(|reason| {
            Error::Invalid(format!("Error parsing vector similarity query: query {reason}"))
        })?;
        Ok(VectorClause { field, values, radius, effort: Effort::default(), name: None })
    }
}

impl VectorClause {
    /// Sets an attribute, whose name is in upper case.
    pub(super) fn set(&mut self, name: &str, value: Vec<u8>) -> Result<(), Error> {
        match name {
            "AS" | "YIELD_DISTANCE_AS" => self.name = Some(value.into()),
            "EF_RUNTIME" => self.effort.ef_runtime = Some(integer(name, &value, 1..=usize::MAX)?),
            "EPSILON" => self.effort.epsilon = Some(non_negative(name, &value)?),
            "HYBRID_POLICY" => {
                self.effort.is_exact =
                    Args(&[value.into()]).choice(name, &[("ADHOC_BF", true), ("BATCHES", false)])?;
            }
            // These only tune how Redis finds the results.
            "BATCH_SIZE" | "SHARD_K_RATIO" => _ = non_negative(name, &value)?,
            _ => return Err(Error::Unsupported(format!("The vector attribute {name}"))),
        }
        Ok(())
    }
}
