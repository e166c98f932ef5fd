//! Parses the arguments of FT.AGGREGATE, and gives each property a column.

use super::expression::Expression;
use super::reducers::Reducer;
use super::stage::{End, Grouping, SortKey, Sorting, Stage, Step};
use super::{Aggregation, CursorOptions, Source, SourceKind, property_name};
use crate::args::{Args, bad};
use crate::error::{Error, excerpt};
use crate::request::{MAX_RESULTS, Order, field_list};
use crate::schema::{self, FieldKind};
use crate::{Schema, Search};
use bytes::Bytes;
use std::collections::BTreeMap;

const MAX_STEPS: usize = 256;
const MAX_COLUMNS: usize = 1024;

/// The rows that SORTBY keeps without MAX or LIMIT, as in Redis.
const DEFAULT_SORTED_ROWS: usize = 10;

const DEFAULT_CURSOR_COUNT: usize = 1000;
const MAX_CURSOR_IDLE_MS: u64 = 300_000;

const KEY: &[u8] = b"__key";
const SCORE: &[u8] = b"__score";

/// A step as the client has written it. Its properties can be resolved only once the query is parsed, which needs later options.
enum Written<'a> {
    Load(&'a [Bytes]),
    Apply { expression: &'a Bytes, name: &'a Bytes },
    Filter(&'a Bytes),
    Group { keys: &'a [Bytes], reducers: Vec<WrittenReducer<'a>> },
    Sort { keys: &'a [Bytes], max: usize },
    Limit { offset: usize, count: usize },
}

struct WrittenReducer<'a> {
    function: String,
    args: &'a [Bytes],
    name: Bytes,
}

#[derive(Default)]
struct Options<'a> {
    /// The arguments for [`Search::parse`].
    search: Vec<Bytes>,
    steps: Vec<Written<'a>>,
    loads_all: bool,
    adds_scores: bool,
    cursor: Option<CursorOptions>,
}

impl<'a> Options<'a> {
    fn parse(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let start = args.0;
        let Some(option) = args.keyword() else { return Ok(()) };
        let option = &*option;
        match option {
            "LOAD" if args.accept("*") => self.loads_all = true,
            "LOAD" => self.steps.push(Written::Load(field_list(option, args)?)),
            "APPLY" => {
                let expression = args.value(option)?;
                let name = if args.accept("AS") { args.value("AS")? } else { expression };
                self.steps.push(Written::Apply { expression, name });
            }
            "FILTER" => self.steps.push(Written::Filter(args.value(option)?)),
            "GROUPBY" => {
                let keys = field_list(option, args)?;
                let mut reducers = Vec::new();
                while args.accept("REDUCE") {
                    reducers.push(parse_reducer(args)?);
                }
                self.steps.push(Written::Group { keys, reducers });
            }
            "SORTBY" => {
                let keys = field_list(option, args)?;
                let max = if args.accept("MAX") { args.integer("MAX", 0..=MAX_RESULTS)? } else { 0 };
                self.steps.push(Written::Sort { keys, max });
            }
            "LIMIT" => {
                let offset = args.integer(option, 0..=u32::MAX as usize)?;
                self.steps
                    .push(Written::Limit { offset, count: args.integer(option, 0..=u32::MAX as usize)? });
            }
            "ADDSCORES" => self.adds_scores = true,
            "WITHCURSOR" => self.cursor = Some(parse_cursor(args)?),
            "VERBATIM" | "NOSTOPWORDS" | "WITHCOUNT" | "WITHOUTCOUNT" => self.search.push(start[0].clone()),
            "DIALECT" | "TIMEOUT" | "SCORER" | "FORMAT" | "LANGUAGE" => {
                self.search.extend([start[0].clone(), args.value(option)?.clone()]);
            }
            "PARAMS" => self.search.extend_from_slice(&start[..2 + args.list(option)?.len()]),
            "WITHSCHEMA" => return Err(Error::Unsupported(option.to_owned())),
            _ => return Err(Error::Invalid(format!("Unknown argument `{option}`"))),
        }
        if self.steps.len() > MAX_STEPS {
            return Err(Error::Invalid(format!("an aggregation may have at most {MAX_STEPS} steps")));
        }
        Ok(())
    }
}

fn parse_reducer<'a>(args: &mut Args<'a>) -> Result<WrittenReducer<'a>, Error> {
    let function = args.keyword().ok_or_else(|| bad("REDUCE", "an argument is missing"))?;
    let own = args.list("REDUCE")?;
    let name = if args.accept("AS") {
        args.value("AS")?.clone()
    } else {
        let properties = own.iter().map(|arg| property_name(arg)).collect::<Vec<_>>().join(&b',');
        [b"__generated_alias", function.as_bytes(), &properties].concat().to_ascii_lowercase().into()
    };
    Ok(WrittenReducer { function, args: own, name })
}

fn parse_cursor(args: &mut Args<'_>) -> Result<CursorOptions, Error> {
    let mut options = CursorOptions { count: DEFAULT_CURSOR_COUNT, max_idle_ms: MAX_CURSOR_IDLE_MS };
    loop {
        if args.accept("COUNT") {
            options.count = args.integer("COUNT", 1..=usize::MAX)?;
        } else if args.accept("MAXIDLE") {
            options.max_idle_ms = MAX_CURSOR_IDLE_MS.min(args.integer("MAXIDLE", 1..=usize::MAX)? as u64);
        } else {
            return Ok(options);
        }
    }
}

struct Planner<'a> {
    schema: &'a Schema,
    aggregation: Aggregation,
    loads_all: bool,
    is_grouped: bool,
    /// The steps since the end of the last stage.
    steps: Vec<Step>,
}

impl Aggregation {
    /// Parses the arguments of FT.AGGREGATE that follow the index's name.
    ///
    /// # Errors
    /// An argument is invalid, or names a feature that Predis lacks.
    pub fn parse(schema: &Schema, args: &[Bytes]) -> Result<Aggregation, Error> {
        let mut args = Args(args);
        let query = args.value("FT.AGGREGATE")?.clone();
        let mut options = Options { search: vec![query, "NOCONTENT".into()], ..Options::default() };
        while !args.0.is_empty() {
            options.parse(&mut args)?;
        }
        let search = Search {
            order: Order::Key,
            page: 0..usize::MAX,
            with_scores: options.adds_scores,
            is_aggregated: true,
            ..Search::parse(schema, &options.search)?
        };
        let aggregation = Aggregation {
            search,
            cursor: options.cursor,
            sources: BTreeMap::new(),
            stages: Vec::new(),
            columns: Vec::new(),
        };
        let mut planner = Planner {
            schema,
            aggregation,
            loads_all: options.loads_all,
            is_grouped: false,
            steps: Vec::new(),
        };
        planner.begin()?;
        options.steps.into_iter().try_for_each(|step| planner.add(step))?;
        Ok(planner.finish())
    }
}

impl Planner<'_> {
    /// Adds the columns that need no LOAD. The nearest neighbours of all nodes have to be chosen before any step.
    fn begin(&mut self) -> Result<(), Error> {
        let search = &self.aggregation.search;
        let mut names: Vec<Bytes> =
            search.query.vectors.iter().filter_map(|clause| clause.name.clone()).collect();
        let nearest = search.query.neighbours.map(|count| (names.len() - 1, count));
        names.extend(search.with_scores.then_some(SCORE.into()));
        names.extend((self.loads_all && self.schema.source == schema::Source::Json).then_some("$".into()));
        self.aggregation.search.returns_all = self.loads_all && self.schema.source == schema::Source::Hash;
        names.iter().try_for_each(|name| self.load(name, name).map(drop))?;
        if let Some((column, count)) = nearest {
            let keys = vec![SortKey { column, is_descending: false }];
            self.end_stage(End::Sort(Sorting { keys, page: Some(0..count), is_nearest: true }));
        }
        Ok(())
    }

    fn add(&mut self, step: Written<'_>) -> Result<(), Error> {
        match step {
            Written::Load(_) if self.is_grouped => return Err(bad("LOAD", "it cannot follow GROUPBY")),
            Written::Load(list) => {
                let mut args = Args(list);
                while let Some(written) = args.next() {
                    let identifier = written.slice_ref(property_name(written));
                    let name = if args.accept("AS") { args.value("LOAD")? } else { &identifier };
                    self.load(&identifier, name)?;
                }
            }
            Written::Apply { expression, name } => {
                let expression = Expression::parse(expression, &mut |name| self.resolve(name))?;
                let column = self.column(name)?;
                self.steps.push(Step::Apply { expression, column });
            }
            Written::Filter(text) => {
                let expression = Expression::parse(text, &mut |name| self.resolve(name))?;
                self.steps.push(Step::Filter(expression));
            }
            Written::Group { keys, reducers } => self.group(keys, &reducers)?,
            Written::Sort { keys, max } => {
                let keys = self.sort_keys(keys)?;
                let sorting = self.sorting(|sorting| sorting.keys.is_empty());
                sorting.keys = keys;
                sorting.page = sorting.page.take().or((max > 0).then_some(0..max));
            }
            Written::Limit { offset, count } => self.sorting(|_| true).page = Some(offset..offset + count),
        }
        Ok(())
    }

    fn group(&mut self, keys: &[Bytes], reducers: &[WrittenReducer<'_>]) -> Result<(), Error> {
        let mut grouping = Grouping { keys: Vec::new(), reducers: Vec::new() };
        for key in keys {
            grouping.keys.push(self.resolve(property_name(key))?);
        }
        for WrittenReducer { function, args, .. } in reducers {
            grouping.reducers.push(Reducer::parse(function, Args(args), &mut |name| self.resolve(name))?);
        }
        self.end_stage(End::Group(grouping));
        self.is_grouped = true;
        self.aggregation.columns.clear();
        let keys = keys.iter().map(|key| key.slice_ref(property_name(key)));
        for (position, name) in keys.chain(reducers.iter().map(|reducer| reducer.name.clone())).enumerate() {
            if self.column(&name)? != position {
                return Err(Error::Invalid(format!(
                    "Property `{}` specified more than once",
                    excerpt(&name)
                )));
            }
        }
        Ok(())
    }

    fn sort_keys(&mut self, written: &[Bytes]) -> Result<Vec<SortKey>, Error> {
        let mut args = Args(written);
        let mut keys = Vec::new();
        while let Some(name) = args.next() {
            let column = self.resolve(property_name(name))?;
            keys.push(SortKey { column, is_descending: !args.accept("ASC") && args.accept("DESC") });
        }
        Ok(keys)
    }

    /// Returns the sorting that SORTBY or LIMIT applies to. As in Redis, they share one unless FILTER or GROUPBY comes between them.
    fn sorting(&mut self, may_share: fn(&Sorting) -> bool) -> &mut Sorting {
        let is_shared = match self.aggregation.stages.last().map(|stage| &stage.end) {
            // New sort keys may need the columns of the steps since then.
            Some(End::Sort(last)) if !last.is_nearest && may_share(last) => {
                self.steps.iter().all(|step| matches!(step, Step::Apply { .. }) && !last.keys.is_empty())
            }
            _ => false,
        };
        if !is_shared {
            self.end_stage(End::Sort(Sorting::default()));
        }
        match self.aggregation.stages.last_mut().map(|stage| &mut stage.end) {
            Some(End::Sort(sorting)) => sorting,
            _ => unreachable!("the last stage ends with sorting"),
        }
    }

    fn end_stage(&mut self, end: End) {
        self.aggregation.stages.push(Stage { steps: std::mem::take(&mut self.steps), end });
    }

    fn finish(mut self) -> Aggregation {
        for stage in &mut self.aggregation.stages {
            if let End::Sort(sorting) = &mut stage.end {
                sorting.page.get_or_insert(0..DEFAULT_SORTED_ROWS);
            }
        }
        self.end_stage(End::Sort(Sorting::default()));
        let Aggregation { search, stages, .. } = &mut self.aggregation;
        // Rows that are not sorted come in the order of their keys, so the index knows which documents are on the page.
        if let End::Sort(Sorting { keys, page: Some(page), .. }) = &stages[0].end
            && keys.is_empty()
            && !stages[0].has_filter()
        {
            search.page = 0..page.end.max(1);
        }
        self.aggregation
    }

    /// Returns the column of a name, which is added if there is none.
    fn column(&mut self, name: &Bytes) -> Result<usize, Error> {
        let columns = &mut self.aggregation.columns;
        if let Some(column) = columns.iter().position(|known| known == name) {
            return Ok(column);
        }
        if columns.len() == MAX_COLUMNS {
            return Err(Error::Invalid(format!("an aggregation may have at most {MAX_COLUMNS} properties")));
        }
        columns.push(name.clone());
        Ok(columns.len() - 1)
    }

    /// Returns the column of a property. A field of the schema is loaded if it has none yet.
    fn resolve(&mut self, name: &[u8]) -> Result<usize, Error> {
        let name = Bytes::copy_from_slice(name);
        if self.aggregation.columns.contains(&name) {
            return self.column(&name);
        }
        if !self.is_grouped && (self.loads_all || name == KEY || self.schema.position(&name).is_some()) {
            return self.load(&name, &name);
        }
        let place = if self.is_grouped { "pipeline" } else { "schema" };
        Err(Error::Invalid(format!("Property `{}` not loaded nor in {place}", excerpt(&name))))
    }

    fn load(&mut self, identifier: &Bytes, name: &Bytes) -> Result<usize, Error> {
        let column = self.column(name)?;
        let Aggregation { search, sources, .. } = &mut self.aggregation;
        let field = self.schema.position(identifier).map(|field| self.schema.fields[field].kind);
        let kind = match (&identifier[..], field) {
            (KEY, None) => SourceKind::Key,
            (SCORE, None) if search.with_scores => SourceKind::Score,
            (_, Some(FieldKind::Numeric)) => SourceKind::Number,
            _ => SourceKind::Field,
        };
        if matches!(kind, SourceKind::Field | SourceKind::Number) {
            search.add_column(self.schema, identifier, name)?;
        }
        sources.entry(name.clone()).or_insert(Source { column, kind });
        Ok(column)
    }
}
