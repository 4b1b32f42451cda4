//! Chooses the source of AWS credentials. Each source can stand for another identity, so none takes the place of one that
//! fails, as it would in `reqsign`'s own search.

use std::sync::{Arc, OnceLock};

use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider as WebIdentity, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, EnvCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider,
};
use reqsign_core::{Context, Error, ProvideCredential, ProvideCredentialDyn, Result, StaticEnv};

#[derive(Debug)]
struct Source {
    name: &'static str,
    provider: Box<dyn ProvideCredentialDyn<Credential = Credential>>,
}

impl Source {
    fn new(name: &'static str, provider: impl ProvideCredential<Credential = Credential>) -> Self {
        Self {
            name,
            provider: Box::new(provider),
        }
    }

    /// Returns its credentials; `None` if it is not configured.
    async fn credential(&self, context: &Context) -> Result<Option<Credential>> {
        let found = self.provider.provide_credential_dyn(context).await;
        found.map_err(|error| {
            // After a colon the library may quote a response, which can have secrets.
            let text = error.to_string();
            let why = text.split(": ").next().unwrap_or_default();
            Error::credential_invalid(format!("no credentials from {}: {why}", self.name))
        })
    }
}

/// The sources in the order of the search. Clones share the choice.
#[derive(Clone, Debug)]
pub(super) struct Sources {
    all: Arc<[Source]>,
    profile: Option<String>,
    /// The index of the one that has given credentials.
    chosen: Arc<OnceLock<usize>>,
}

impl Sources {
    /// Lists the sources. A named profile rules out the keys of the environment and the platform.
    pub(super) fn new(profile: Option<&str>) -> Self {
        let files = DefaultCredentialProvider::builder()
            .no_env()
            .no_web_identity()
            .no_process()
            .no_ecs()
            .no_imds();
        let mut all = vec![
            Source::new("the profile", files.build()),
            Source::new("the web identity", WebIdentity::default()),
            Source::new(
                "the profile's credential_process",
                ProcessCredentialProvider::default(),
            ),
        ];
        if profile.is_none() {
            all.insert(0, Source::new("the environment", EnvCredentialProvider::new()));
            all.push(Source::new(
                "the container's endpoint",
                ECSCredentialProvider::default(),
            ));
            all.push(Source::new(
                "the instance's metadata",
                IMDSv2CredentialProvider::default(),
            ));
        }
        Self {
            all: all.into(),
            profile: profile.map(str::to_owned),
            chosen: Arc::default(),
        }
    }
}

impl ProvideCredential for Sources {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        // Not every provider takes a profile as an argument.
        let mut envs = context.env_vars();
        envs.extend(self.profile.clone().map(|name| ("AWS_PROFILE".to_owned(), name)));
        let home_dir = context.home_dir();
        let context = &context.clone().with_env(StaticEnv { home_dir, envs });
        if let Some(source) = self.chosen.get().map(|index| &self.all[*index]) {
            let gone = || {
                let text = format!(
                    "{} no longer has credentials; restore them, or restart to use another source",
                    source.name
                );
                Error::credential_invalid(text)
            };
            return source.credential(context).await?.ok_or_else(gone).map(Some);
        }
        for (index, source) in self.all.iter().enumerate() {
            if let Some(credential) = source.credential(context).await? {
                self.chosen.get_or_init(|| index);
                return Ok(Some(credential));
            }
        }
        Ok(None)
    }
}
