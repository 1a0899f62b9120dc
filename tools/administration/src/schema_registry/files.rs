//! Finds the files that a schema imports, directly or not.
//!
//! The subject of an imported file is the name by which it is imported, as with Confluent's
//! `DefaultReferenceSubjectNameStrategy`. An import without a file is an error only if the schema needs it.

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
    /// The imports that come from the registry instead of a file.
    pub references: &'a [SchemaReference],
    /// Returns the text of a file, or `None` if there is no such file.
    pub read: fn(&Path) -> Result<Option<String>, String>,
}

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
        let mut loader = Loader { files: self, registry, started: SortedMap::new(), schemas: Vec::new() };
        loader.load(subject, &SourceFile { path: self.root.to_owned(), text })?;
        Ok(SchemaProposal { schemas: loader.schemas })
    }

    fn find(&self, name: &str, importer: &Path) -> Result<Option<SourceFile>, String> {
        let mut folders: Vec<&Path> = Vec::new();
        // A `$ref` is relative to its file, and the other names are relative to the top of a source tree.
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
    match format {
        Format::Avro => {
            let short = name.rsplit('.').next().unwrap_or(name);
            let stems = [name.to_owned(), name.replace('.', "/"), short.to_owned(), short.to_lowercase()];
            stems.iter().map(|stem| format!("{stem}.avsc")).collect()
        }
        Format::Json if name.contains("://") || name.starts_with('/') => {
            vec![name.rsplit('/').next().unwrap_or(name).to_owned()]
        }
        Format::Json | Format::Protobuf => vec![name.to_owned()],
    }
}

struct Loader<'a> {
    files: &'a SchemaFiles<'a>,
    registry: &'a RegistryClient,
    /// The text of each subject, also of those whose imports are still being loaded.
    started: SortedMap<String, String>,
    schemas: Vec<ProposedSchema>,
}

impl Loader<'_> {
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
            let found = self.files.find(&name, &file.path)?.filter(|imported| imported.text != file.text);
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

        let schema = Schema::parse(self.files.format, &file.text, &texts).map_err(|error| {
            if missing.is_empty() {
                return format!("{path}: {error}");
            }
            let advice = "write --import-path DIR or --reference NAME=SUBJECT";
            format!("{path}: {error} (found no file for {}: {advice})", missing.join(", "))
        })?;
        Ok(ProposedSchema { subject: subject.to_owned(), schema, text: file.text.clone(), references, imports, texts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 8] = [
        ("a.proto", "import 'b.proto'; import 'c.proto';"),
        ("b.proto", "import 'c.proto';"),
        ("lib/c.proto", "message C {}"),
        ("ids.avsc", r#"{"type": "array", "items": "shop.Id"}"#),
        ("id.avsc", r#"{"type": "fixed", "name": "shop.Id", "size": 4}"#),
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
        let files = SchemaFiles { format, root: Path::new(root), import_paths: &import_paths, references: &[], read };
        let proposal = files.load(&registry, "root")?;
        Ok(proposal.schemas.into_iter().map(|schema| schema.subject).collect())
    }

    #[test]
    fn loader_lists_each_file_once_after_its_imports() {
        assert_eq!(subjects(Format::Protobuf, "a.proto").unwrap(), ["c.proto", "b.proto", "root"]);
        assert_eq!(subjects(Format::Avro, "ids.avsc").unwrap(), ["shop.Id", "root"]);
    }

    #[test]
    fn loader_refuses_cycle_and_missing_file() {
        assert!(subjects(Format::Json, "x.json").unwrap_err().contains("leads back to it"));
        assert!(subjects(Format::Json, "z.json").unwrap_err().contains("found no file for lost.json"));
    }
}
