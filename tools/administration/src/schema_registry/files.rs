//! Finds the files that a schema imports, directly or not.
//!
//! The subject of an imported file is the name by which it is imported, as with Confluent's
//! `DefaultReferenceSubjectNameStrategy`. A Protobuf import must have a file. An Avro name or a `$ref` may instead be
//! defined within another one.

use super::{
    RegistryClient, SchemaProposal, SchemaReference,
    proposal::{FileImport, ProposedSchema},
};
use collections::SortedMap;
use schemas::{Format, REFERENCES_MAX, Reference, Schema};
use std::path::{Path, PathBuf};

/// Where a schema's file and its imports are.
pub struct SchemaFiles<'a> {
    /// The format of all the files.
    pub format: Format,
    /// The file of the schema itself.
    pub root: &'a Path,
    /// The directories to search for imports, besides those of the importing file and of the root.
    pub import_paths: &'a [PathBuf],
    /// The files that may define an Avro type, whatever they are called.
    pub avro_files: &'a [PathBuf],
    /// The imports that come from the registry instead of a file.
    pub references: &'a [SchemaReference],
    /// Returns the text of a file, or `None` if there is no such file.
    pub read: &'a dyn Fn(&Path) -> Result<Option<String>, String>,
    /// What the user can do about an import without a file.
    pub advice: &'a str,
}

#[derive(Clone)]
struct SourceFile {
    path: PathBuf,
    text: String,
}

impl SchemaFiles<'_> {
    /// Reads and parses the files, as a proposal for `subject`. It asks the registry only for `references`.
    ///
    /// # Errors
    /// A file is missing or invalid, files import each other, or two different files would share a subject.
    pub fn load(&self, registry: &RegistryClient, subject: &str) -> Result<SchemaProposal, String> {
        let text = (self.read)(self.root)?.ok_or_else(|| format!("there is no file {}", self.root.display()))?;
        let avro_types = self.avro_types()?;
        let mut loader = Loader { files: self, registry, avro_types, started: SortedMap::new(), schemas: Vec::new() };
        loader.load(subject, &SourceFile { path: self.root.to_owned(), text })?;
        Ok(SchemaProposal { schemas: loader.schemas })
    }

    fn avro_types(&self) -> Result<SortedMap<String, Vec<SourceFile>>, String> {
        let mut types: SortedMap<String, Vec<SourceFile>> = SortedMap::new();
        for path in self.avro_files {
            if let Some(text) = (self.read)(path)?
                && let Some(name) = schemas::avro_name(&text)
            {
                types.entry(name).or_default().push(SourceFile { path: path.clone(), text });
            }
        }
        Ok(types)
    }

    fn find(&self, name: &str, importer: &Path) -> Result<Option<SourceFile>, String> {
        let mut folders: Vec<&Path> = Vec::new();
        // A `$ref` is relative to its file, and a Protobuf import is relative to the top of a source tree.
        if self.format == Format::Json {
            folders.extend(importer.parent());
        }
        folders.extend(self.import_paths.iter().map(PathBuf::as_path));
        folders.extend(self.root.parent());
        folders.extend(importer.parent());

        for file_name in file_names(self.format, name) {
            for folder in &folders {
                let path = folder.join(&file_name);
                if let Some(text) = (self.read)(&path)? {
                    return Ok(Some(SourceFile { path, text }));
                }
            }
        }
        Ok(None)
    }
}

/// Returns what the file of an import may be called, the most specific name first.
fn file_names(format: Format, name: &str) -> Vec<String> {
    if format != Format::Json {
        return vec![name.to_owned()];
    }

    // A URL may have any number of leading directories that the files lack, and may omit the extension.
    let mut paths = vec![name];
    if name.contains("://") || name.starts_with('/') {
        paths = name.match_indices('/').map(|(at, _)| name[at..].trim_start_matches('/')).collect();
    }
    paths.into_iter().flat_map(|path| [path.to_owned(), format!("{path}.json")]).collect()
}

struct Loader<'a> {
    files: &'a SchemaFiles<'a>,
    registry: &'a RegistryClient,
    /// The files that define each full name.
    avro_types: SortedMap<String, Vec<SourceFile>>,
    /// The text of each subject, also of those whose imports are still being loaded.
    started: SortedMap<String, String>,
    schemas: Vec<ProposedSchema>,
}

impl Loader<'_> {
    fn find(&self, name: &str, importer: &Path) -> Result<Option<SourceFile>, String> {
        if self.files.format != Format::Avro {
            return self.files.find(name, importer);
        }

        let Some((first, rest)) = self.avro_types.get(name).and_then(|files| files.split_first()) else {
            return Ok(None);
        };
        if let Some(other) = rest.iter().find(|other| other.text != first.text) {
            let both = format!("{} and {}", first.path.display(), other.path.display());
            return Err(format!("{both} both define {name}: register one, and name its subject as a reference"));
        }
        Ok(Some(first.clone()))
    }

    /// Adds a file after its imports, unless it is there already. Returns its index in `schemas`.
    fn load(&mut self, subject: &str, file: &SourceFile) -> Result<usize, String> {
        let path = file.path.display();
        if let Some(earlier) = self.started.insert(subject.to_owned(), file.text.clone()) {
            if earlier != file.text {
                return Err(format!("{path} and another file would both have the subject '{subject}': rename one"));
            }
            let index = self.schemas.iter().position(|schema| schema.subject == subject);
            return index.ok_or_else(|| format!("{path} imports a file that leads back to it: merge these files"));
        }
        if self.started.len() > REFERENCES_MAX + 1 {
            return Err(format!("a schema can import at most {REFERENCES_MAX} files: merge some of them"));
        }

        let schema = self.parse(subject, file)?;
        self.schemas.push(schema);
        Ok(self.schemas.len() - 1)
    }

    fn parse(&mut self, subject: &str, file: &SourceFile) -> Result<ProposedSchema, String> {
        let path = file.path.display();
        let mut names = schemas::imports(self.files.format, &file.text).map_err(|error| format!("{path}: {error}"))?;
        let mut references = self.files.references.to_vec();
        if file.path != self.files.root {
            references.retain(|reference| names.contains(&reference.name));
        }
        names.retain(|name| references.iter().all(|reference| reference.name != *name));

        let mut texts = self.registry.referenced_texts(&references)?;
        let mut imports = Vec::new();
        let mut missing = Vec::new();
        for name in names {
            // A `$ref` may name its own document.
            let found = self.find(&name, &file.path)?.filter(|imported| imported.text != file.text);
            let Some(imported) = found else {
                missing.push(name);
                continue;
            };
            let index = self.load(name.trim_start_matches(['.', '/']), &imported)?;
            texts.push(Reference { name: name.clone(), text: imported.text });
            for indirect in &self.schemas[index].texts {
                if !texts.contains(indirect) {
                    texts.push(indirect.clone());
                }
            }
            imports.push(FileImport { name, index });
        }

        let advice = format!("found no file for {}: {}", missing.join(", "), self.files.advice);
        if self.files.format == Format::Protobuf && !missing.is_empty() {
            return Err(format!("{path}: {advice}"));
        }
        let schema = Schema::parse(self.files.format, &file.text, &texts).map_err(|error| {
            if missing.is_empty() { format!("{path}: {error}") } else { format!("{path}: {error} ({advice})") }
        })?;
        Ok(ProposedSchema { subject: subject.to_owned(), schema, text: file.text.clone(), references, imports, texts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 12] = [
        ("a.proto", "import 'b.proto'; import 'c.proto';"),
        ("b.proto", "import 'c.proto';"),
        ("lib/c.proto", "message C {}"),
        ("ids.avsc", r#"{"type": "array", "items": "shop.Id"}"#),
        ("identifier.avsc", r#"{"type": "fixed", "name": "shop.Id", "size": 4}"#),
        ("shop.Id.avsc", r#"{"type": "fixed", "name": "other.Id", "size": 4}"#),
        ("d.proto", "import 'lost.proto';"),
        ("url.json", r#"{"$ref": "https://example.com/v1/common/price"}"#),
        ("lib/common/price.json", "{}"),
        ("x.json", r#"{"items": {"$ref": "y.json"}}"#),
        ("y.json", r#"{"items": {"$ref": "x.json"}}"#),
        ("z.json", r#"{"$ref": "lost.json"}"#),
    ];

    fn read(path: &Path) -> Result<Option<String>, String> {
        Ok(FILES.into_iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_owned()))
    }

    fn subjects(format: Format, root: &str) -> Result<Vec<String>, String> {
        let registry = RegistryClient::new("http://127.0.0.1:1", &[])?;
        let import_paths = [PathBuf::from("lib")];
        let avro_files = FILES.map(|(name, _)| PathBuf::from(name));
        let files = SchemaFiles {
            format,
            root: Path::new(root),
            import_paths: &import_paths,
            avro_files: &avro_files,
            references: &[],
            read: &read,
            advice: "add it",
        };
        let proposal = files.load(&registry, "root")?;
        Ok(proposal.schemas.into_iter().map(|schema| schema.subject).collect())
    }

    #[test]
    fn loader_lists_each_file_once_after_its_imports() {
        assert_eq!(subjects(Format::Protobuf, "a.proto").unwrap(), ["c.proto", "b.proto", "root"]);
        assert_eq!(subjects(Format::Avro, "ids.avsc").unwrap(), ["shop.Id", "root"]);
        assert_eq!(subjects(Format::Json, "url.json").unwrap(), ["https://example.com/v1/common/price", "root"]);
    }

    #[test]
    fn loader_refuses_cycle_and_missing_file() {
        assert!(subjects(Format::Json, "x.json").unwrap_err().contains("leads back to it"));
        assert!(subjects(Format::Json, "z.json").unwrap_err().contains("found no file for lost.json"));
        assert!(subjects(Format::Protobuf, "d.proto").unwrap_err().contains("found no file for lost.proto"));
    }
}
