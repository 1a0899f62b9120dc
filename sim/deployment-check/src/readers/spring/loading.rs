//! Pure. Follows the imports of a Spring application, and puts its documents in the order in which they override each other.
//!
//! Spring Boot goes through the imports twice: before it knows the profiles, and then with them. It loads each file once,
//! for the first document that asks for it, and starts with the document that takes precedence. An import overrides only the
//! document that has it. `tests/interop/test_readers.py` compares the result with that of Spring Boot's own loader.

use super::document::Document;
use crate::{
    model::{Gap, Settings},
    readers::{Context, InputFile, directory, file_name, normalized, properties, variables},
};
use collections::{SortedMap, SortedSet};
use scenario::ScenarioError;
use std::{
    path::{Path, PathBuf},
    rc::Rc,
};

const IMPORT: &str = "spring.config.import";
/// The root of the class path, from the directory of the build file.
pub(super) const RESOURCES: &str = "src/main/resources";
/// In ascending precedence.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "properties"];
/// Gives the format of a file with another extension, as in `optional:file:.env[.properties]`.
const PROPERTIES_HINT: &str = "[.properties]";
/// The most files that an application may load. Links to directories can make their paths endless.
const FILES_MAX: usize = 200;

/// The files of an application that have been asked for so far.
pub(super) struct Resources<'a> {
    /// The directory that is the root of the class path.
    root: PathBuf,
    /// The name of the file that stands for `application.yml`, if the application has another.
    main_file: Option<String>,
    /// The documents by the normalized path of their file. A file that does not exist has no entry.
    pub files: SortedMap<String, Vec<Rc<Document>>>,
    /// The files that Java reads otherwise than they look.
    pub gaps: Vec<Gap>,
    context: &'a Context<'a>,
}

/// A document with the documents that it has imported, each list in descending precedence.
#[derive(Default)]
struct ImportTree {
    path: String,
    /// The root has none. It imports the default locations.
    document: Option<Rc<Document>>,
    /// Whether its file has the name of a profile, and is still to be moved before the files that have none.
    is_of_profile: bool,
    /// Whether its location has no slash, as `classpath:kafka.yml`. Spring Boot then looks for its imports without a prefix in
    /// the working directory.
    lacks_directory: bool,
    /// The imports of the pass without profiles, and of that with them. One that is still to come is `None`.
    imports: [Option<Vec<ImportTree>>; 2],
}

/// A place to import from, by its path from the working directory.
enum Location {
    File {
        path: PathBuf,
        lacks_directory: bool,
    },
    /// Directories with files named `application`, in ascending precedence.
    Directories(Vec<PathBuf>),
}

impl<'a> Resources<'a> {
    pub fn new(home: &Path, given: &[(&InputFile, Vec<Settings>)], context: &'a Context<'a>) -> Self {
        let (first, _) = given[0];
        let main_file = (Path::new(&first.path) == home).then(|| file_name(&first.path).to_owned());
        let root = if main_file.is_some() { directory(&first.path) } else { home };
        let mut resources = Self { root: root.into(), main_file, files: SortedMap::new(), gaps: Vec::new(), context };
        for (file, documents) in given {
            resources.add(file, documents);
        }
        resources
    }

    fn add(&mut self, file: &InputFile, documents: &[Settings]) {
        if file.path.ends_with(".properties") {
            self.gaps.extend(properties::misread_by_java(file));
        }
        let documents = documents.iter().map(|settings| Rc::new(Document::new(settings)));
        self.files.insert(normalized(&file.path), documents.collect());
    }

    fn documents(&mut self, path: &str) -> Result<Vec<Rc<Document>>, ScenarioError> {
        if !self.files.contains_key(path)
            && self.files.len() < FILES_MAX
            && let Some(file) = self.context.open("", path)
        {
            self.add(&file, &super::parse(&file)?);
        }
        Ok(self.files.get(path).cloned().unwrap_or_default())
    }

    /// Returns the documents that apply before the profiles are known, or else with them, in descending precedence.
    pub fn load(&mut self, profiles: Option<&[String]>) -> Result<Vec<(String, Rc<Document>)>, ScenarioError> {
        let mut root = ImportTree::default();
        let mut loaded = SortedSet::new();
        self.import(&mut root, None, &mut loaded)?;
        if profiles.is_some() {
            self.import(&mut root, profiles, &mut loaded)?;
        }
        let mut documents = Vec::new();
        root.collect(profiles, &mut documents);
        Ok(documents)
    }

    /// Makes one pass through a tree.
    fn import(
        &mut self,
        tree: &mut ImportTree,
        profiles: Option<&[String]>,
        loaded: &mut SortedSet<String>,
    ) -> Result<(), ScenarioError> {
        let pass = usize::from(profiles.is_some());
        for child in tree.imports[0].iter_mut().flatten() {
            self.import(child, profiles, loaded)?;
        }
        if tree.document.as_ref().is_some_and(|document| !document.applies(profiles)) {
            return Ok(());
        }

        let locations = self.locations(tree);
        let mut children = Vec::new();
        for location in locations.iter().rev() {
            let lacks_directory = matches!(location, Location::File { lacks_directory: true, .. });
            for (path, is_of_profile) in self.candidates(location, profiles.unwrap_or_default()).into_iter().rev() {
                if !loaded.insert(path.clone()) {
                    continue;
                }
                for document in self.documents(&path)?.into_iter().rev().map(Some) {
                    let imports = [None, None];
                    children.push(ImportTree { path: path.clone(), document, is_of_profile, lacks_directory, imports });
                }
            }
        }
        for child in &mut children {
            self.import(child, profiles, loaded)?;
        }
        tree.imports[pass] = Some(children);
        if profiles.is_some() && !locations.is_empty() {
            tree.raise_files_of_profiles();
        }
        Ok(())
    }

    fn locations(&self, tree: &ImportTree) -> Vec<Location> {
        match (&tree.document, &self.main_file) {
            (Some(document), _) => {
                let mut written = document.list(IMPORT, self.context);
                let is_optional_path =
                    |location: &str| location.strip_prefix("optional:").is_some_and(|path| !path.contains(':'));
                written.retain(|location| !(tree.lacks_directory && is_optional_path(location)));
                written.iter().filter_map(|location| self.resolve(location, &tree.path)).collect()
            }
            (None, Some(name)) => vec![Location::File { path: self.root.join(name), lacks_directory: false }],
            (None, None) => {
                let with_config = |base: &Path| Location::Directories(vec![base.into(), base.join("config")]);
                [&*self.root].into_iter().chain(self.module()).map(with_config).collect()
            }
        }
    }

    /// Returns `None` for a location that is no file, such as a config server.
    fn resolve(&self, location: &str, importer: &str) -> Option<Location> {
        let written = location.trim_start_matches("optional:");
        let location = written.trim_end_matches(PROPERTIES_HINT);
        let has_hint = location != written;
        let path = match location.split_once(':') {
            Some(("file", path)) if self.is_in_module(path) => self.module()?.join(path),
            Some(("classpath" | "file", path)) => self.root.join(path.trim_start_matches('/')),
            Some(_) => return None,
            None if location.starts_with('/') => self.root.join(location.trim_start_matches('/')),
            None => directory(importer).join(location),
        };
        let lacks_directory = location.contains(':') && !location.contains('/');
        if location.ends_with('/') {
            return Some(Location::Directories(vec![path]));
        }
        let is_readable = has_hint || EXTENSIONS.contains(&path.extension()?.to_str()?);
        is_readable.then_some(Location::File { path, lacks_directory })
    }

    /// Returns the directory of the build file, which Maven, Gradle and the IDEs make the application's working directory.
    fn module(&self) -> Option<&Path> {
        self.root.ancestors().nth(3).filter(|_| self.root.ends_with(RESOURCES))
    }

    /// Returns whether the module has the file at a relative path. Any other path with `file:` is looked for among the
    /// resources, because the application may run elsewhere.
    fn is_in_module(&self, path: &str) -> bool {
        let exists = |module: &Path| self.context.peek("", &normalized(module.join(path))).is_some();
        !path.starts_with('/') && self.module().is_some_and(exists)
    }

    /// Returns the paths that a location can stand for, in ascending precedence, and whether each is that of a profile.
    fn candidates(&self, location: &Location, profiles: &[String]) -> Vec<(String, bool)> {
        let mut paths = Vec::new();
        for suffix in [String::new()].into_iter().chain(profiles.iter().map(|profile| format!("-{profile}"))) {
            let names = match location {
                Location::File { path, .. } if suffix.is_empty() => vec![normalized(path)],
                Location::File { path, .. } => {
                    let path = normalized(path);
                    Vec::from_iter(path.rsplit_once('.').map(|(stem, extension)| format!("{stem}{suffix}.{extension}")))
                }
                Location::Directories(all) => all.iter().flat_map(|one| self.files_named(one, &suffix)).collect(),
            };
            paths.extend(names.into_iter().map(|name| (name, !suffix.is_empty())));
        }
        paths
    }

    /// The user may have given a file with a further extension, such as `application.yml.example`.
    fn files_named(&self, directory: &Path, suffix: &str) -> Vec<String> {
        let start = normalized(directory.join(format!("application{suffix}.")));
        let is_unusual = |path: &&String| path.strip_prefix(&start).is_some_and(|rest| !EXTENSIONS.contains(&rest));
        let unusual = self.files.keys().filter(is_unusual).cloned();
        unusual.chain(EXTENSIONS.map(|extension| format!("{start}{extension}"))).collect()
    }

    /// Returns a gap for each file that a document needs, and that is not among the resources.
    pub fn missing_imports(&self, path: &str, document: &Document) -> Vec<Gap> {
        let mut gaps = self.unknown_imports(document);
        for location in document.list(IMPORT, self.context).iter().filter(|location| !location.starts_with("optional:"))
        {
            let Some(Location::File { path: imported, .. }) = self.resolve(location, path) else { continue };
            let imported = normalized(imported);
            if !self.files.contains_key(&imported) {
                gaps.push(Gap {
                    id: "missing-file".into(),
                    value: file_name(&imported).into(),
                    origin: document.properties[IMPORT].setting.origin.clone(),
                    cause: format!("the imported file {} cannot be read", file_name(&imported)),
                    remedy: "put it beside the file that imports it".into(),
                    hides: Vec::new(),
                });
            }
        }
        gaps
    }

    /// Returns a gap for each resource whose name has a placeholder without a value.
    fn unknown_imports(&self, document: &Document) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for location in document.items(IMPORT, self.context) {
            let Some(name) = variables::unresolved(&location) else { continue };
            let scheme = location.trim_start_matches("optional:").split_once(':').map(|(scheme, _)| scheme);
            // A location that starts with a variable is outside the application.
            if matches!(scheme, None | Some("classpath")) && !location.starts_with("optional:${") {
                gaps.push(Gap {
                    id: IMPORT.into(),
                    value: name.into(),
                    origin: document.properties[IMPORT].setting.origin.clone(),
                    cause: format!("the name of an imported file depends on {name}"),
                    remedy: format!("add --var {name}=VALUE"),
                    hides: Vec::new(),
                });
            }
        }
        gaps
    }
}

impl ImportTree {
    fn collect(&self, profiles: Option<&[String]>, documents: &mut Vec<(String, Rc<Document>)>) {
        for child in self.imports.iter().rev().flatten().flatten() {
            child.collect(profiles, documents);
        }
        let own = self.document.clone().filter(|document| document.applies(profiles));
        documents.extend(own.map(|document| (self.path.clone(), document)));
    }

    /// Puts `kafka-prod.yml` before all other imports of this document, if one of those has imported `kafka.yml`.
    fn raise_files_of_profiles(&mut self) {
        let [Some(early), Some(late)] = &mut self.imports else { return };
        let has_file_of_profile = |child: &Self| child.imports.iter().flatten().flatten().any(|it| it.is_of_profile);
        if early.iter().any(has_file_of_profile) {
            let mut raised = Vec::new();
            for child in early {
                child.take_files_of_profiles(&mut raised);
            }
            late.splice(..0, raised);
        }
    }

    fn take_files_of_profiles(&mut self, taken: &mut Vec<Self>) {
        for children in self.imports.iter_mut().flatten() {
            for mut child in std::mem::take(children) {
                if std::mem::take(&mut child.is_of_profile) {
                    taken.push(child);
                } else {
                    child.take_files_of_profiles(taken);
                    children.push(child);
                }
            }
        }
    }
}
