//! Pure. Decides whether a Compose service is a Kafka node, and works out the properties with which it starts.

use super::{
    image::Image,
    network,
    project::Project,
    service::{MISSING_FILE, Service, words},
    topics::statements,
};
use crate::{
    model::{Gap, HiddenSetting, Setting, Settings, Storage, path},
    readers::{
        Context, file_name, keys,
        nodes::{ID_KEYS, NodeSource, ROLES, VOTERS, ZOOKEEPER},
        properties,
        refusal::CHECK_RUNNING,
        refusal::significant_text,
        storage::DEFAULT_DIRECTORY,
        variables::{self, Syntax},
        with_fingerprint,
    },
};
use config_file::image_variables;
use scenario::ScenarioError;

const START_SCRIPT: &str = "kafka-server-start";
/// Tools for Kafka name ZooKeeper too, but only a broker has one of these keys beside it.
const BROKER_KEYS: [&str; 5] =
    ["advertised.host.name", "advertised.listeners", "advertised.port", "broker.id", "listeners"];

pub(super) const CLUSTER_ID_VARIABLES: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// A service that runs a broker or a controller.
pub(super) struct KafkaService<'a> {
    pub service: &'a Service,
    pub node: NodeSource,
    pub version: Option<Setting>,
    pub assumptions: Vec<String>,
    pub gaps: Vec<Gap>,
}

impl<'a> KafkaService<'a> {
    /// Returns `None` for any other service, such as one that uses a broker's image to create topics.
    pub fn read(service: &'a Service, context: &Context<'_>) -> Result<Option<Self>, ScenarioError> {
        let reference = service.image.as_ref().map_or("", |image| &image.value);
        let named = Image::named(reference);
        if !is_node(service, named) {
            return Ok(None);
        }

        let version = named.and_then(|image| image.kafka_version(reference)).zip(service.image.as_ref());
        let mut kafka = Self {
            service,
            node: NodeSource {
                name: service.name.clone(),
                origin: service.origin.clone(),
                config: Settings::new(),
                storage: None,
            },
            version: version.map(|(version, image)| Setting::stated(version, image.origin.clone())),
            assumptions: Vec::new(),
            gaps: service.gaps.clone(),
        };
        if let Some(command) = service.command().filter(|command| command.value.contains(START_SCRIPT)) {
            kafka.start_directly(&command, context)?;
        } else if let Some(image) = named {
            kafka.start_by_image(image, context)?;
        } else {
            kafka.start_by_unknown_image(reference, context)?;
        }
        kafka.apply_scripts(context);
        kafka.node.storage = Some(kafka.storage());
        Ok(Some(kafka))
    }

    /// Returns an error if a file is missing without which not even the node's cluster is known.
    pub fn missing_configuration(&self) -> Option<ScenarioError> {
        let gap = self.gaps.iter().find(|gap| gap.id == MISSING_FILE)?;
        let message = format!("{}, and it configures {}: {}", gap.cause, self.node.name, gap.remedy);
        self.node.quorum().is_empty().then(|| gap.origin.error(message))
    }

    /// Returns whether the node has data in a volume or a directory of the host, named as in [`Service::volumes`].
    pub fn keeps_data_in(&self, source: &str) -> bool {
        let mut places = self.node.storage.iter().flat_map(|storage| storage.logs.iter().chain(&storage.metadata));
        places.any(|place| path::is_within(place, source))
    }

    /// Returns the image, if it is a known one.
    pub fn image(&self) -> Option<Image> {
        Image::named(&self.service.image.as_ref()?.value)
    }

    /// Returns whether an entry of `listeners` is for the controller.
    pub fn is_controller_listener(&self, address: &str) -> bool {
        let names = self.node.list("controller.listener.names");
        names.iter().any(|name| name.eq_ignore_ascii_case(network::listener_name(address)))
    }

    /// Returns the paths of the data within the container.
    pub fn directories(&self) -> Storage {
        let default_directory = self.image().map_or(DEFAULT_DIRECTORY, Image::data_directory);
        Storage::from_properties(&self.node.config, default_directory, &self.service.origin)
    }

    /// Returns whether its image or its command is Kafka's. Any other service may be an application with the same variables.
    fn runs_kafka(&self) -> bool {
        self.image().is_some() || self.service.command().is_some_and(|command| command.value.contains(START_SCRIPT))
    }

    fn is_configured(&self) -> bool {
        self.node.get(ZOOKEEPER).is_some() || self.node.config.keys().any(|key| keys::is_only_of_servers(key))
    }

    fn image_name(&self) -> Option<&'a str> {
        self.service.image.as_ref().map(|image| image.value.as_str())
    }

    /// Returns whether it states an id, or has a script that may work one out.
    fn may_have_id(&self) -> bool {
        ID_KEYS.iter().any(|key| self.node.get(key).is_some())
            || self.service.command().is_some()
            || self.service.variables().keys().any(|name| name.ends_with("_ID_COMMAND"))
    }

    /// Returns whether its own listeners or voters name it.
    fn has_own_address(&self, project: &Project<'_>) -> bool {
        let keys = ["advertised.listeners", "advertised.host.name", "listeners", VOTERS];
        let mut hosts = keys.into_iter().flat_map(|key| self.node.list(key)).map(|address| network::split(address).0);
        hosts.any(|host| project.service_at(host).is_some_and(|service| service.name == self.service.name))
    }

    fn storage(&self) -> Storage {
        let service = self.service;
        let inside = self.directories();
        let volume = inside.logs.first().and_then(|path| service.volume_at(path));
        let environment = service.variables();
        let cluster_id = CLUSTER_ID_VARIABLES.iter().find_map(|name| environment.get(*name));
        Storage {
            logs: inside.logs.iter().map(|path| service.place_of(path)).collect(),
            metadata: inside.metadata.as_ref().map(|path| service.place_of(path)),
            cluster_id: cluster_id.map(|id| id.value.clone()).filter(|id| variables::unresolved(id).is_none()),
            origin: volume.map_or(&inside.origin, |(_, source)| &source.origin).clone(),
        }
    }

    /// Takes the mounted properties, and the variables as the most similar image would.
    fn start_by_unknown_image(&mut self, reference: &str, context: &Context<'_>) -> Result<(), ScenarioError> {
        let name = if reference.is_empty() { "that the file builds" } else { reference };
        self.gaps.push(Gap {
            id: "image".into(),
            value: reference.into(),
            origin: self.service.origin.clone(),
            cause: format!("the version and the defaults of the image {name} are unknown"),
            remedy: CHECK_RUNNING.into(),
            hides: vec![HiddenSetting::ServerProperties],
        });
        let has_bitnami_variables = self.service.variables().keys().any(|name| image_variables::is_bitnami(name));
        let image = if has_bitnami_variables { Image::Bitnami } else { Image::Apache };

        let Some(path) = mounted_properties(self.service) else { return self.start_by_image(image, context) };
        self.load_mounted(path, context)?;
        self.apply_variables(image);
        Ok(())
    }

    /// Reads the properties that are mounted at `path`. Returns whether there are any.
    fn load_mounted(&mut self, path: &str, context: &Context<'_>) -> Result<bool, ScenarioError> {
        match self.service.mounted(path, context) {
            Some(Ok(file)) => {
                self.node.config = properties::parse(&file.path, &file.text)?;
                self.gaps.extend(properties::misread_by_java(&file));
                return Ok(true);
            }
            // A directory further up is mounted for the data.
            Some(Err(gap)) if self.mounts_file_or_its_directory(path) => self.gaps.push(gap),
            Some(Err(_)) | None => {}
        }
        Ok(false)
    }

    fn mounts_file_or_its_directory(&self, path: &str) -> bool {
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        self.service.mounts.contains_key(path) || self.service.mounts.contains_key(directory)
    }

    /// Follows a command that starts Kafka without the image's scripts.
    fn start_directly(&mut self, command: &Setting, context: &Context<'_>) -> Result<(), ScenarioError> {
        let mut arguments = words(&command.value).skip_while(|word| !word.contains(START_SCRIPT));
        let path = arguments.find(|word| word.ends_with(".properties")).unwrap_or("its properties");
        if !self.load_mounted(path, context)? {
            self.apply_variables(Image::Apache);
            self.gaps.push(Gap {
                id: "command".into(),
                value: path.into(),
                origin: command.origin.clone(),
                cause: format!("the command starts Kafka with {path}, which only the container has"),
                remedy: CHECK_RUNNING.into(),
                hides: vec![HiddenSetting::ServerProperties],
            });
        }
        Ok(())
    }

    fn start_by_image(&mut self, image: Image, context: &Context<'_>) -> Result<(), ScenarioError> {
        for path in image.config_paths() {
            if !self.load_mounted(path, context)? {
                continue;
            }
            if path.starts_with("/bitnami") {
                self.assumptions.push(format!("Bitnami's image ignores its variables, because {path} is mounted."));
            } else {
                self.apply_variables(image);
            }
            return Ok(());
        }

        if let Some(path) =
            mounted_properties(self.service).filter(|path| image.config_paths().iter().all(|known| known != path))
        {
            // This keeps the file from counting as a cluster of its own.
            let file = self.service.mounted(path, context).and_then(Result::ok);
            self.gaps.push(Gap {
                id: "mounted-file".into(),
                value: with_fingerprint(path, &file.as_ref().map(significant_text).unwrap_or_default()),
                origin: self.service.mounts[path].origin.clone(),
                cause: format!("the image is not known to read {path}, so the runs leave it out"),
                remedy: format!("set its properties in 'environment', or {CHECK_RUNNING}"),
                hides: vec![HiddenSetting::ServerProperties],
            });
        }

        // Some images add the variables to the sample file of Kafka's distribution, which is meant for one node.
        self.apply_variables(image);
        let has_sample_file = match image {
            Image::Apache => self.node.config.is_empty(),
            Image::Confluent => false,
            Image::Bitnami | Image::Wurstmeister | Image::ConfluentLocal => true,
        };
        if has_sample_file {
            let origin = self.service.image.as_ref().map_or(&self.service.origin, |image| &image.origin);
            for (key, value) in image_variables::SINGLE_REPLICA_DEFAULTS {
                self.node.config.entry((*key).into()).or_insert(Setting::by_default((*value).into(), origin));
            }
        }
        Ok(())
    }

    fn apply_variables(&mut self, image: Image) {
        // In Bitnami's image, an alias overrides the variable with `CFG_`.
        let mut variables = Vec::from_iter(self.service.variables());
        variables.sort_by_key(|(name, _)| !image_variables::is_bitnami(name));

        let mut ignored = Vec::new();
        for (name, setting) in variables {
            let Some(key) = image_variables::property(&name) else { continue };
            if !image.takes(&name, &key) {
                if keys::matters(&key) {
                    ignored.push(name);
                }
            } else if !setting.value.is_empty() {
                self.node.config.insert(key, setting);
            }
        }
        if !ignored.is_empty() {
            let prefix = if image == Image::Bitnami { "KAFKA_CFG_" } else { "KAFKA_, without CFG_" };
            self.assumptions.push(format!("The image ignores {}: its prefix is {prefix}.", ignored.join(", ")));
        }
    }

    fn apply_scripts(&mut self, context: &Context<'_>) {
        let custom = self.service.variables().remove("CUSTOM_INIT_SCRIPT");
        for script in self.service.scripts(context).into_iter().chain(custom.map(Ok)) {
            match script {
                Ok(script) => self.apply_script(&script),
                Err(gap) => self.gaps.push(gap),
            }
        }
    }

    /// Takes the arguments `--override KEY=VALUE`. Any other assignment to a property is a gap.
    fn apply_script(&mut self, script: &Setting) {
        let environment = self.service.variables();
        let lookup = |name: &str| environment.get(name).map(|variable| variable.value.clone());
        for statement in statements(&script.value).iter().filter(|statement| !statement.contains("kafka-topics")) {
            let mut previous = "";
            for word in words(statement) {
                let is_override = previous == "--override";
                previous = word;
                let Some((name, value)) = word.split_once('=') else { continue };

                // The name may follow the start of a pattern of `sed`.
                let name = name.rsplit(['/', '^', '#']).next().unwrap_or(name);
                let key = image_variables::property(name).unwrap_or(name.into());
                if is_override {
                    let value = variables::expand(value, Syntax::Compose, &lookup);
                    self.node.config.insert(key, Setting::stated(value, script.origin.clone()));
                } else if keys::can_change_verdict(&key) && key.contains('.') {
                    self.gaps.push(Gap {
                        id: "command".into(),
                        cause: format!("a script sets {key}"),
                        hides: vec![HiddenSetting::ServerProperty(key.clone())],
                        value: key,
                        origin: script.origin.clone(),
                        remedy: format!("set it in 'environment', or {CHECK_RUNNING}"),
                    });
                }
            }
        }
    }
}

/// Returns the path in the container at which a server's properties are mounted.
fn mounted_properties(service: &Service) -> Option<&str> {
    let names = ["server.properties", "broker.properties", "controller.properties"];
    service.mounts.keys().map(String::as_str).find(|path| names.contains(&file_name(path)))
}

/// Returns whether a script calls Kafka's own start script, or that of an image.
pub(super) fn starts_kafka(script: &str) -> bool {
    [START_SCRIPT, "docker/run", "docker/launch", "kafka/run.sh", "start-kafka.sh"]
        .iter()
        .any(|run| script.contains(run))
}

fn is_node(service: &Service, image: Option<Image>) -> bool {
    let mut variables = service.variables();
    // Confluent's examples give this value to the containers that only run tools.
    variables.retain(|_, variable| variable.value != "ignored");
    let keys = Vec::from_iter(variables.keys().filter_map(|name| image_variables::property(name)));
    let has = |wanted: &str| keys.iter().any(|key| key == wanted);
    let is_configured = has(ROLES) || (has(ZOOKEEPER) && BROKER_KEYS.into_iter().any(has));

    match service.command() {
        Some(command) if command.value.contains(START_SCRIPT) => true,
        Some(command) if image.is_some() => {
            starts_kafka(&command.value) || (is_configured && !command.value.contains("kafka-topics"))
        }
        None if image.is_some() => true,
        _ => is_configured || mounted_properties(service).is_some(),
    }
}

/// Removes the services that only have a node's settings: applications that share an `env_file` with the brokers, and
/// templates for `extends`. Returns the names of the templates.
pub(super) fn remove_others(services: &mut Vec<KafkaService<'_>>, project: &Project<'_>) -> Vec<String> {
    services.retain(|kafka| kafka.runs_kafka() || kafka.is_configured() || kafka.service.name.contains("kafka"));
    let is_certain = |kafka: &KafkaService<'_>| kafka.runs_kafka() || kafka.has_own_address(project);
    let certain_ids = Vec::from_iter(services.iter().filter(|kafka| is_certain(kafka)).map(|kafka| kafka.node.id()));
    let images = Vec::from_iter(services.iter().filter(|kafka| is_certain(kafka)).map(|kafka| kafka.image_name()));
    let has_any_id = services.iter().any(|kafka| kafka.node.id().is_some());
    services.retain(|kafka| match kafka.node.id() {
        _ if is_certain(kafka) => true,
        id @ Some(_) => !certain_ids.contains(&id),
        None if images.is_empty() => !has_any_id,
        None => images.contains(&kafka.image_name()),
    });

    // Only ZooKeeper generates ids.
    let is_template = |kafka: &KafkaService<'_>| has_any_id && kafka.node.get(ROLES).is_some() && !kafka.may_have_id();
    services.extract_if(.., |kafka| is_template(kafka)).map(|kafka| kafka.node.name).collect()
}
