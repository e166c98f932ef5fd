//! Parses the arguments of FT.SEARCH.

use crate::args::{Args, bad};
use crate::document::parse_path;
use crate::error::{Error, excerpt};
use crate::geo::Circle;
use crate::query::{self, Filter, Query, QueryOptions, VectorClause, parse_bound, parse_slop};
use crate::schema::{FieldKind, Schema, Source};
use crate::text::LANGUAGES;
use bytes::Bytes;
use predis_json::Path;
use std::collections::BTreeSet;
use std::ops::Range;

/// The maximum of each number of LIMIT, which is that of Redis.
pub(crate) const MAX_RESULTS: usize = 1_000_000;

/// The maximum number of arguments of RETURN and INFIELDS.
const MAX_LISTED_FIELDS: usize = 4096;

/// A parsed FT.SEARCH.
#[derive(Debug, Default)]
pub struct Search {
    pub(crate) query: Query,
    pub(crate) order: Order,
    pub(crate) is_descending: bool,
    /// The positions of the results that the client gets.
    pub(crate) page: Range<usize>,
    /// What is returned of each result, besides all of its fields if `returns_all` is set.
    pub(crate) columns: Vec<Column>,
    pub(crate) returns_all: bool,
    pub(crate) has_content: bool,
    pub(crate) with_scores: bool,
    pub(crate) with_sort_keys: bool,
    pub(crate) scoring: Scoring,
    /// Whether it feeds an aggregation, which needs to know which JSON values are numbers.
    pub(crate) is_aggregated: bool,
    pub(crate) dialect: usize,
    /// The value of TIMEOUT, in which 0 means no limit.
    pub timeout_ms: Option<u64>,
}

/// What results are sorted by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    Score,
    /// The distance from the vector at this position of [`Query::vectors`].
    Distance(usize),
    Field(usize),
    Key,
}

/// The value of SCORER.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scoring {
    #[default]
    Bm25,
    Bm25Tanh,
    /// Redis's older variant, which ignores a document's own length.
    LegacyBm25,
    TfIdf,
    TfIdfByLength,
    DisMax,
    /// All documents have the same score.
    Fixed,
}

const SCORERS: &[(&str, Scoring)] = &[
    ("BM25STD", Scoring::Bm25),
    ("BM25STD.TANH", Scoring::Bm25Tanh),
    ("BM25", Scoring::LegacyBm25),
    ("TFIDF", Scoring::TfIdf),
    ("TFIDF.DOCNORM", Scoring::TfIdfByLength),
    ("DISMAX", Scoring::DisMax),
    ("DOCSCORE", Scoring::Fixed),
];

#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) name: Bytes,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    Distance(usize),
    HashField(Bytes),
    JsonPath(Path),
}

/// The options that can be interpreted only together with the query.
#[derive(Default)]
struct Deferred<'a> {
    query: QueryOptions,
    filters: Vec<Filter>,
    returned: Option<&'a [Bytes]>,
    sort_by: Option<Bytes>,
    /// As [`Query::named_fields`], for the options.
    named_fields: usize,
}

impl Deferred<'_> {
    /// Returns the position of a field that an option names, which must have the type `kind`.
    fn field(&mut self, schema: &Schema, option: &str, name: &[u8], kind: &str) -> Result<usize, Error> {
        let field = schema.position(name).filter(|field| schema.fields[*field].kind.name() == kind);
        let field = field.ok_or_else(|| bad(option, &format!("it needs a {kind} field")))?;
        self.named_fields = self.named_fields.max(field + 1);
        Ok(field)
    }
}

impl Search {
    /// Parses the arguments of FT.SEARCH that follow the index's name.
    ///
    /// # Errors
    /// An argument is invalid, or names a feature that Predis lacks.
    pub fn parse(schema: &Schema, args: &[Bytes]) -> Result<Search, Error> {
        let mut args = Args(args);
        let text = args.value("FT.SEARCH")?;
        let mut search = Search { page: 0..10, has_content: true, dialect: 1, ..Search::default() };
        let mut deferred = Deferred::default();
        while let Some(option) = args.keyword() {
            search.parse_option(schema, &option, &mut args, &mut deferred)?;
        }
        deferred.query.dialect = search.dialect;
        search.query = query::parse(schema, text, &deferred.query)?;
        search.query.named_fields = search.query.named_fields.max(deferred.named_fields);
        if !deferred.filters.is_empty() {
            deferred.filters.push(search.query.filter);
            search.query.filter = Filter::all_of(deferred.filters);
        }
        search.check_distance_names(schema)?;
        search.choose_order(schema, deferred.sort_by.as_ref())?;
        search.has_content &= deferred.returned.is_none_or(|returned| !returned.is_empty());
        if search.has_content {
            search.choose_columns(schema, deferred.returned, deferred.sort_by)?;
        }
        Ok(search)
    }

    fn parse_option<'a>(
        &mut self,
        schema: &Schema,
        option: &str,
        args: &mut Args<'a>,
        deferred: &mut Deferred<'a>,
    ) -> Result<(), Error> {
        match option {
            "NOCONTENT" => self.has_content = false,
            "WITHSCORES" => self.with_scores = true,
            "WITHSORTKEYS" => self.with_sort_keys = true,
            "VERBATIM" => deferred.query.is_verbatim = true,
            "NOSTOPWORDS" => deferred.query.keeps_stop_words = true,
            // The count is always exact.
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            "DIALECT" => self.dialect = args.integer(option, 1..=4)?,
            "TIMEOUT" => self.timeout_ms = Some(args.integer(option, 0..=usize::MAX)? as u64),
            "SCORER" => self.scoring = args.choice(option, SCORERS)?,
            "SLOP" => deferred.query.proximity.slop = parse_slop(args.value(option)?)?,
            "INORDER" => deferred.query.proximity.is_in_order = true,
            "FORMAT" => args.choice(option, &[("STRING", ())])?,
            "RETURN" => deferred.returned = Some(field_list(option, args)?),
            "INFIELDS" => deferred.query.in_fields = field_list(option, args)?.to_vec(),
            "INKEYS" => deferred.filters.push(Filter::Keys(args.list(option)?.iter().cloned().collect())),
            "LIMIT" => {
                let offset = args.integer(option, 0..=MAX_RESULTS)?;
                self.page = offset..offset + args.integer(option, 0..=MAX_RESULTS)?;
            }
            "SORTBY" => {
                let name = args.value(option)?;
                deferred.sort_by = Some(name.slice(usize::from(name.starts_with(b"@"))..));
                self.is_descending = !args.accept("ASC") && args.accept("DESC");
            }
            "PARAMS" => {
                let (pairs, []) = args.list(option)?.as_chunks::<2>() else {
                    return Err(Error::invalid("Parameters must be specified in PARAM VALUE pairs"));
                };
                deferred.query.parameters.extend(pairs.iter().cloned().map(<(Bytes, Bytes)>::from));
            }
            "FILTER" => {
                let field = deferred.field(schema, option, args.value(option)?, "NUMERIC")?;
                let bounds = (parse_bound(args.value(option)?)?, parse_bound(args.value(option)?)?);
                deferred.filters.push(Filter::Range { field, bounds });
            }
            "GEOFILTER" => {
                let field = deferred.field(schema, option, args.value(option)?, "GEO")?;
                let mut next = || args.value(option).map(|value| &value[..]);
                let circle = Circle::parse([next()?, next()?, next()?, next()?])?;
                deferred.filters.push(Filter::Around { field, circle });
            }
            "LANGUAGE" if args.choice(option, LANGUAGES)? == schema.language => {}
            "LANGUAGE" => {
                return Err(Error::Unsupported("A LANGUAGE other than that of the index".to_owned()));
            }
            "SUMMARIZE" | "HIGHLIGHT" | "EXPANDER" | "EXPLAINSCORE" | "PAYLOAD" | "WITHPAYLOADS" => {
                return Err(Error::Unsupported(option.to_owned()));
            }
            _ => return Err(Error::Invalid(format!("Unknown argument `{option}`"))),
        }
        Ok(())
    }

    pub(crate) fn distance_named(&self, name: &Bytes) -> Option<usize> {
        self.query.vectors.iter().position(|clause| clause.name.as_ref() == Some(name))
    }

    fn check_distance_names(&self, schema: &Schema) -> Result<(), Error> {
        for (position, clause) in self.query.vectors.iter().enumerate() {
            if let Some(name) = &clause.name
                && (schema.position(name).is_some() || self.distance_named(name) != Some(position))
            {
                return Err(Error::Invalid(format!("Property `{}` already exists in schema", excerpt(name))));
            }
        }
        Ok(())
    }

    fn choose_order(&mut self, schema: &Schema, sort_by: Option<&Bytes>) -> Result<(), Error> {
        let Some(name) = sort_by else {
            let has_words = !self.query.filter.scored_words().is_empty();
            match self.query.vectors.len().checked_sub(1) {
                Some(last) if !has_words => self.order = Order::Distance(last),
                _ => self.is_descending = true,
            }
            return Ok(());
        };
        self.order = match (self.distance_named(name), schema.position(name)) {
            (Some(position), _) => Order::Distance(position),
            (_, Some(field)) if matches!(schema.fields[field].kind, FieldKind::Vector(_)) => {
                return Err(bad("SORTBY", "name a distance instead of the VECTOR field"));
            }
            (_, Some(field)) => Order::Field(field),
            _ => {
                return Err(Error::Invalid(format!("Property `{}` not loaded nor in schema", excerpt(name))));
            }
        };
        Ok(())
    }

    fn choose_columns(
        &mut self,
        schema: &Schema,
        returned: Option<&[Bytes]>,
        sort_by: Option<Bytes>,
    ) -> Result<(), Error> {
        if let Some(returned) = returned {
            let mut args = Args(returned);
            while let Some(identifier) = args.next() {
                let name = if args.accept("AS") { args.value("RETURN")? } else { identifier };
                self.add_column(schema, identifier, name)?;
            }
            return Ok(());
        }
        self.returns_all = schema.source == Source::Hash;
        let distances = self.query.vectors.iter().filter_map(|clause| clause.name.clone());
        let root = (schema.source == Source::Json).then(|| Bytes::from_static(b"$"));
        let names: Vec<Bytes> = distances.chain(sort_by).chain(root).collect();
        names.iter().try_for_each(|name| self.add_column(schema, name, name))
    }

    pub(crate) fn add_column(
        &mut self,
        schema: &Schema,
        identifier: &Bytes,
        name: &Bytes,
    ) -> Result<(), Error> {
        let indexed = schema.position(identifier).map(|field| &schema.fields[field].identifier);
        let stored = indexed.unwrap_or(identifier);
        let content = match (self.distance_named(identifier), schema.source) {
            _ if self.columns.iter().any(|column| column.name == name) => return Ok(()),
            (Some(position), _) => Content::Distance(position),
            (_, Source::Hash) => Content::HashField(stored.clone()),
            _ if indexed.is_some() || stored.starts_with(b"$") => Content::JsonPath(parse_path(stored)?),
            // As in Redis, a name that is neither a field nor a path returns nothing.
            _ => return Ok(()),
        };
        self.columns.push(Column { name: name.clone(), content });
        Ok(())
    }

    /// Returns the fields of a document that the reply needs, or `None` for all. A JSON document has the field `$`.
    pub fn returned_fields(&self) -> Option<Vec<Bytes>> {
        let fields = self.columns.iter().filter_map(|column| match &column.content {
            Content::Distance(_) => None,
            Content::HashField(name) => Some(name.clone()),
            Content::JsonPath(_) => Some(Bytes::from_static(b"$")),
        });
        (!self.returns_all).then(|| BTreeSet::from_iter(fields).into_iter().collect())
    }

    /// Returns how many of the schema's fields, from the first on, must be indexed for this search. Words without a field do not count.
    pub fn named_fields(&self) -> usize {
        let sorted = if let Order::Field(field) = self.order { field + 1 } else { 0 };
        self.query.named_fields.max(sorted)
    }

    /// Returns true if the results depend on the [`Statistics`](crate::Statistics) of all nodes.
    pub fn needs_statistics(&self) -> bool {
        (self.with_scores || self.order == Order::Score)
            && self.scoring != Scoring::Fixed
            && !self.page.is_empty()
            && !self.query.filter.scored_words().is_empty()
    }

    /// Returns the KNN clause, and its number of neighbours.
    pub(crate) fn nearest(&self) -> Option<(&VectorClause, usize)> {
        self.query.vectors.last().zip(self.query.neighbours)
    }

    /// Returns the positions, among the results of one node, of those that may be on the client's page.
    pub(crate) fn local_page(&self, is_only_node: bool) -> Range<usize> {
        let is_nearest_first =
            || self.order == Order::Distance(self.query.vectors.len() - 1) && !self.is_descending;
        match self.query.neighbours {
            _ if is_only_node || self.page.is_empty() => self.page.clone(),
            // Any of them may be displaced by the neighbours on other nodes.
            Some(count) if !is_nearest_first() => 0..count,
            _ => 0..self.page.end,
        }
    }
}

pub(crate) fn field_list<'a>(option: &str, args: &mut Args<'a>) -> Result<&'a [Bytes], Error> {
    let list = Some(args.list(option)?).filter(|list| list.len() <= MAX_LISTED_FIELDS);
    list.ok_or_else(|| bad(option, &format!("it takes at most {MAX_LISTED_FIELDS} arguments")))
}
