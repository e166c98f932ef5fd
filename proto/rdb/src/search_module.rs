//! Turns the index definitions that Redis's search module keeps in an RDB file into arguments of FT.CREATE.
//!
//! The module writes a sequence of numbers and strings, whose layout depends on the version of its encoding. An option that Predis lacks
//! is kept in the definition, so that loading it fails with that option's name.

use crate::IndexChange;
use crate::foreign::Token;
use predis_types::index_alias;

/// The module type that has the definitions.
pub(crate) const TYPE_NAME: &str = "ft_index0";

/// The module type that has the dictionaries of FT.DICTADD.
pub(crate) const DICTIONARIES_TYPE_NAME: &str = "scdtype00";

/// The module type of Valkey's module, whose definitions are not read.
pub(crate) const VALKEY_TYPE_NAME: &str = "Vk-Search";

/// The known versions, which are those of the module's releases 2.0 to 8.
const VERSIONS: std::ops::RangeInclusive<u64> = 17..=27;

/// The first versions with paths, the size of a vector, several vectors, tiered graphs, coordinate systems, INDEXALL, SVS,
/// and reranking.
const PATH_VERSION: u64 = 18;
const BLOB_SIZE_VERSION: u64 = 20;
const MULTI_VERSION: u64 = 21;
const TIERED_VERSION: u64 = 22;
const COORDINATES_VERSION: u64 = 23;
const INDEX_ALL_VERSION: u64 = 24;
const SVS_VERSION: u64 = 25;
const RERANK_VERSION: u64 = 27;

/// The flags of an index.
const HAS_STOP_WORDS: u64 = 0x8;
const HAS_SYNONYMS: u64 = 0x100;
const IS_TEMPORARY: u64 = 0x200;

const FIELD_TYPES: [&str; 6] = ["TEXT", "NUMERIC", "GEO", "TAG", "VECTOR", "GEOSHAPE"];
const FIELD_OPTIONS: [(u64, &str); 8] = [
    (0x2, "NOSTEM"),
    (0x8, "PHONETIC"),
    (0x40, "WITHSUFFIXTRIE"),
    (0x100, "INDEXEMPTY"),
    (0x200, "INDEXMISSING"),
    (0x1, "SORTABLE"),
    (0x20, "UNF"),
    (0x4, "NOINDEX"),
];
const ELEMENTS: [&str; 6] = ["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"];
const METRICS: [&str; 3] = ["L2", "IP", "COSINE"];
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian italian \
    indonesian irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian serbian yiddish";

/// The numbers of the algorithms.
const FLAT: u64 = 0;
const HNSW: u64 = 1;
const TIERED: u64 = 2;

/// Returns the definitions in the module's data, and what is left behind.
pub(crate) fn definitions(version: u64, tokens: &[Token]) -> Vec<IndexChange> {
    // The first token says whether the data precedes the keys.
    let mut reader = Reader { version, tokens: tokens.get(1..).unwrap_or_default(), changes: Vec::new() };
    let count = reader.number().unwrap_or(0);
    for position in 0..count {
        let name = reader.text();
        if name.clone().filter(|_| VERSIONS.contains(&version)).and_then(|name| reader.index(name)).is_none()
        {
            let others = count - position - 1;
            let name = name.unwrap_or_default();
            reader.changes.push(IndexChange::Omit(format!(
                "the search index {name:?} and {others} more, whose encoding {version} is unknown: FT._LIST on the source names them"
            )));
            break;
        }
    }
    reader.changes
}

/// Returns what is left behind of the data of [`DICTIONARIES_TYPE_NAME`]. Old releases write it even if there are no dictionaries.
pub(crate) fn dictionaries(tokens: &[Token]) -> Vec<IndexChange> {
    match tokens {
        [_, Token::Number(1..), ..] => {
            vec![IndexChange::Omit("the search module's dictionaries for spell checking".to_owned())]
        }
        _ => Vec::new(),
    }
}

struct Reader<'a> {
    version: u64,
    tokens: &'a [Token],
    changes: Vec<IndexChange>,
}

impl Reader<'_> {
    fn number(&mut self) -> Option<u64> {
        if let Token::Number(number) = self.tokens.split_off_first()? { Some(*number) } else { None }
    }

    fn double(&mut self) -> Option<String> {
        if let Token::Double(number) = self.tokens.split_off_first()? {
            Some(number.to_string())
        } else {
            None
        }
    }

    /// Most strings end with a zero byte.
    fn text(&mut self) -> Option<String> {
        let Token::Text(text) = self.tokens.split_off_first()? else { return None };
        Some(String::from_utf8_lossy(text.strip_suffix(&[0]).unwrap_or(text)).into_owned())
    }

    fn skip_if(&mut self, is_present: bool) -> Option<()> {
        self.tokens.split_off(..usize::from(is_present)).map(drop)
    }

    fn name_in(&mut self, names: &[&str]) -> Option<String> {
        let number = self.number()?;
        Some(names.get(number as usize).map_or(number.to_string(), |name| (*name).to_owned()))
    }

    fn list(&mut self) -> Option<Vec<String>> {
        (0..self.number()?).map(|_| self.text()).collect()
    }

    fn index(&mut self, name: String) -> Option<()> {
        let counted = |option: &str, list: Vec<String>| {
            [vec![option.to_owned(), list.len().to_string()], list].concat()
        };
        let flags = self.number()?;
        let fields = (0..self.number()?).map(|_| self.field()).collect::<Option<Vec<_>>>()?.concat();
        let mut definition = vec!["ON".to_owned(), self.text()?];
        definition.extend(counted("PREFIX", self.list()?));
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            let value = if self.number()? == 0 { None } else { Some(self.text()?) };
            // Old releases name these fields by default.
            let value = value.filter(|value| !matches!(&value[..], "__language" | "__score" | "__payload"));
            definition.extend(value.into_iter().flat_map(|value| [option.to_owned(), value]));
        }
        definition.extend(["SCORE".to_owned(), self.double()?, "LANGUAGE".to_owned()]);
        definition.push(self.name_in(&LANGUAGES.split_whitespace().collect::<Vec<_>>())?);
        self.skip_if(self.version >= INDEX_ALL_VERSION)?;
        if flags & HAS_STOP_WORDS != 0 {
            definition.extend(counted("STOPWORDS", self.list()?));
        }
        if flags & HAS_SYNONYMS != 0 {
            (0..self.number()?).try_for_each(|_| self.text().and(self.list()).map(drop))?;
            self.changes.push(IndexChange::Omit(format!("the synonyms of the search index {name:?}")));
        }
        let timeout = self.number()?;
        definition.extend(
            (flags & IS_TEMPORARY != 0)
                .then(|| ["TEMPORARY".to_owned(), timeout.to_string()])
                .into_iter()
                .flatten(),
        );
        let aliases = self.list()?;
        self.changes.push(IndexChange::Define(
            name.clone(),
            [definition, vec!["SCHEMA".to_owned()], fields].concat(),
        ));
        self.changes.extend(
            aliases.into_iter().map(|alias| IndexChange::Define(alias, index_alias::definition(&name))),
        );
        Some(())
    }

    fn field(&mut self) -> Option<Vec<String>> {
        let name = self.text()?;
        let path =
            if self.version >= PATH_VERSION && self.number()? != 0 { self.text()? } else { name.clone() };
        let kind =
            *FIELD_TYPES.get(Some(self.number()?).filter(|bits| bits.is_power_of_two())?.ilog2() as usize)?;
        let options = self.number()?;
        // The position among the sortable fields.
        self.number()?;
        let mut words = vec![path, "AS".to_owned(), name, kind.to_owned()];
        match kind {
            "TEXT" => {
                self.number()?;
                words.extend(["WEIGHT".to_owned(), self.double()?]);
            }
            "TAG" => {
                words.extend((self.number()? & 1 != 0).then(|| "CASESENSITIVE".to_owned()));
                let separator = Some(self.text()?).filter(|separator| !separator.is_empty());
                words.extend(separator.into_iter().flat_map(|separator| ["SEPARATOR".to_owned(), separator]));
            }
            "VECTOR" => words.extend(self.vector()?),
            "GEOSHAPE" => self.skip_if(self.version >= COORDINATES_VERSION)?,
            _ => {}
        }
        let applies = |option: &str| kind != "VECTOR" || option == "INDEXMISSING";
        let set = FIELD_OPTIONS.iter().filter(|(bit, option)| options & bit != 0 && applies(option));
        words.extend(set.map(|(_, option)| (*option).to_owned()));
        Some(words)
    }

    fn vector(&mut self) -> Option<Vec<String>> {
        self.skip_if(self.version >= BLOB_SIZE_VERSION)?;
        let mut algorithm = self.number()?;
        if algorithm == TIERED {
            algorithm = self.number()?;
            // A threshold of the tier.
            self.number()?;
        }
        let mut parameters =
            vec!["TYPE".to_owned(), self.name_in(&ELEMENTS)?, "DIM".to_owned(), self.number()?.to_string()];
        parameters.extend(["DISTANCE_METRIC".to_owned(), self.name_in(&METRICS)?]);
        self.skip_if(self.version >= MULTI_VERSION)?;
        // The initial capacity.
        self.skip_if(self.version < SVS_VERSION)?;
        let name = match algorithm {
            FLAT => self.skip_if(self.version < SVS_VERSION).map(|()| "FLAT")?,
            HNSW => {
                for option in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] {
                    parameters.extend([option.to_owned(), self.number()?.to_string()]);
                }
                if self.version >= TIERED_VERSION && matches!(self.tokens.first(), Some(Token::Double(_))) {
                    parameters.extend(["EPSILON".to_owned(), self.double()?]);
                }
                self.skip_if(self.version >= RERANK_VERSION).map(|()| "HNSW")?
            }
            _ => self.tokens.split_off(..6).map(|_| "SVS-VAMANA")?,
        };
        Some([vec![name.to_owned(), parameters.len().to_string()], parameters].concat())
    }
}
