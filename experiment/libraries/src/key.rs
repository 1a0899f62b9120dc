//! Pure. A modelled key of a client library, and the translation between its values and those of its setting.

use crate::{
    literal,
    settings::{self, ClientRole, Values},
};
use collections::SortedMap;
use metadata::config::duration;
use serde::Deserialize;

/// A key of a library that sets one of the model's settings.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LibraryKey {
    /// The name that the library gives it.
    #[serde(skip)]
    pub name: String,
    /// Whether its value may be a constant or a product in the program's language.
    #[serde(skip)]
    pub is_set_in_code: bool,
    aliases: Vec<String>,
    /// The setting. By default it has the key's name, with dots for underscores.
    pub sets: String,
    /// Further settings that get the same value.
    also: Vec<String>,
    /// The kinds of client that have the key, if not those that have the setting.
    only: Option<ClientRole>,
    /// The default as the library writes it, if it is not the setting's.
    pub default: Option<String>,
    unit: Unit,
    /// The library's word for each value of the setting.
    words: SortedMap<String, String>,
    /// Further words, which advice does not use.
    synonyms: SortedMap<String, String>,
    /// The value of the setting if the program passes an object of its own, which none of the words names.
    otherwise: Option<String>,
    /// Whether zero is valid, although it is not for Java.
    allows_zero: bool,
    /// The highest value that advice gives the setting.
    pub advised_max: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Unit {
    #[default]
    OfSetting,
    /// A time such as `5s`, for milliseconds.
    Duration,
    /// Milliseconds with a fraction, which is rounded up.
    Fraction,
    Kibibytes,
    /// The first attempt and the retries, for the retries.
    Attempts,
}

impl LibraryKey {
    /// Returns its name and its aliases.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.aliases).map(String::as_str)
    }

    /// Returns the settings that get its value.
    pub fn settings(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.sets).chain(&self.also).map(String::as_str)
    }

    /// Returns whether this setting gets its value.
    pub fn sets_setting(&self, setting: &str) -> bool {
        self.settings().any(|own| own == setting)
    }

    /// Returns the kinds of client that have it.
    pub fn role(&self) -> ClientRole {
        self.only.unwrap_or_else(|| settings::find(&self.sets).role)
    }

    /// Returns the kind of client that a file with this key is for. A key that the other kind merely checks does not
    /// show that kind.
    pub fn shown_role(&self) -> ClientRole {
        self.only.filter(|role| *role != ClientRole::Both).unwrap_or_else(|| settings::find(&self.sets).role)
    }

    /// Returns the value of the setting, or a message with `name`, the spelling of the key that the user has chosen.
    pub fn read(&self, name: &str, value: &str) -> Result<String, String> {
        let value = value.trim();
        if let Some(otherwise) = &self.otherwise {
            let mut words = value.split(|letter: char| !letter.is_alphanumeric());
            return Ok(words.find_map(|word| self.meaning_of(word)).unwrap_or(otherwise).to_owned());
        }
        let invalid = |advice: &str| format!("invalid {name} '{value}': write {advice}");
        let valid = settings::find(&self.sets).values;
        let is_literal = self.is_set_in_code && !matches!(valid, Values::Name);
        let plain = if is_literal { literal::simplify(value) } else { value.to_owned() };

        let meanings: Option<Vec<&str>> = plain.split(',').map(|word| self.meaning_of(word.trim())).collect();
        let one_of_words = || invalid(&format!("one of {}", Vec::from_iter(self.words.keys().cloned()).join(", ")));
        let converted = match meanings {
            Some(meanings) => meanings.join(","),
            // The library itself parses the text of a property, and knows only its own words.
            None if !self.is_set_in_code && !self.words.is_empty() => return Err(one_of_words()),
            None => self.unit.read(&plain).map_err(invalid)?,
        };
        if self.allows_zero && converted == "0" {
            return Ok(converted);
        }

        match valid.check(name, &converted) {
            Ok(()) if matches!(valid, Values::Assignors) && !self.has_assignors(&plain, &converted) => {
                Err(one_of_words())
            }
            Ok(()) => Ok(converted),
            Err(_) if matches!(self.unit, Unit::Duration) => Err(invalid("at least 1ms")),
            Err(message) if self.words.is_empty() => Err(message),
            Err(_) => Err(one_of_words()),
        }
    }

    /// Returns whether the library has each assignor of a valid list, given as it was written and as the setting has it.
    fn has_assignors(&self, written: &str, list: &str) -> bool {
        if self.words.is_empty() {
            return true;
        }
        if !self.is_set_in_code {
            // Unlike other words, the name of an assignor is case-sensitive.
            return written.split(',').all(|word| self.words.contains_key(word.trim()));
        }
        let is_own = |name: &str| self.words.values().chain(self.synonyms.values()).any(|meaning| meaning == name);
        settings::assignors(list).is_ok_and(|assignors| assignors.iter().all(|assignor| is_own(assignor.name)))
    }

    /// Returns a value of the setting as the library writes it.
    pub fn write(&self, value: &str) -> String {
        let words: Option<Vec<&str>> = value.split(',').map(|meaning| self.word_for(meaning)).collect();
        if let Some(words) = words {
            return words.join(",");
        }
        match (self.unit, value.parse::<u64>()) {
            (Unit::Duration, Ok(millis)) if millis.is_multiple_of(1000) => format!("{}s", millis / 1000),
            (Unit::Duration, Ok(millis)) => format!("{millis}ms"),
            (Unit::Kibibytes, Ok(bytes)) => bytes.div_ceil(1024).to_string(),
            (Unit::Attempts, Ok(retries)) => retries.saturating_add(1).to_string(),
            _ => value.to_owned(),
        }
    }

    fn word_for(&self, meaning: &str) -> Option<&str> {
        self.words.iter().find(|(_, own)| *own == meaning).map(|(word, _)| word.as_str())
    }

    fn meaning_of(&self, word: &str) -> Option<&str> {
        let mut known = self.words.iter().chain(&self.synonyms);
        known.find(|(own, _)| own.eq_ignore_ascii_case(word)).map(|(_, meaning)| meaning.as_str())
    }
}

impl Unit {
    /// Converts a value to the unit of the setting, or returns what to write instead.
    fn read(self, value: &str) -> Result<String, &'static str> {
        let positive = || value.parse::<u32>().ok().filter(|number| *number > 0).ok_or("a whole number of at least 1");
        Ok(match self {
            Self::OfSetting => value.to_owned(),
            Self::Duration if value == "0" => value.to_owned(),
            Self::Duration => duration::parse(value).or(Err("a time such as 100ms or 5s"))?.as_millis().to_string(),
            Self::Fraction => value.parse::<f64>().or(Err("a number"))?.ceil().to_string(),
            Self::Kibibytes => (u64::from(positive()?) * 1024).to_string(),
            Self::Attempts => (positive()? - 1).to_string(),
        })
    }
}
