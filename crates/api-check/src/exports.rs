//! Finds every path by which an item can be imported, following re-exports, globs and renaming type aliases.

use std::collections::{BTreeMap, HashMap};

use rustdoc_types::{Crate, GenericArg, GenericArgs, Id, Item, ItemEnum, ItemKind, Type, Visibility};

/// An item, with the crate whose JSON gives its ids their meaning.
#[derive(Clone, Copy)]
pub(crate) struct Definition<'a> {
    pub(crate) krate: &'a Crate,
    pub(crate) item: &'a Item,
}

/// Identifies an item among several crates.
type Key = (*const Crate, Id);

impl Definition<'_> {
    fn key(self) -> Key {
        (self.krate, self.item.id)
    }

    /// Returns the item of the same crate with this id, unless rustdoc left it out as private.
    pub(crate) fn sibling(self, id: &Id) -> Option<Self> {
        let item = self.krate.index.get(id)?;
        Some(Self { item, ..self })
    }

    /// Returns whether the item has members and can appear in the signatures of others.
    pub(crate) fn is_type(self) -> bool {
        use ItemEnum::{Enum, Struct, Trait, Union};
        matches!(self.item.inner, Struct(_) | Enum(_) | Union(_) | Trait(_))
    }
}

/// What a path names.
#[derive(Clone)]
pub(crate) enum Export<'a> {
    /// An item of one of the documented crates.
    Own(Definition<'a>),
    /// An item of a dependency, by its name.
    Foreign(String),
}

/// Rust's namespaces: one path can name an item in each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Namespace {
    Type,
    Value,
    Macro,
}

impl Namespace {
    fn of(kind: ItemKind) -> Self {
        match kind {
            ItemKind::Function | ItemKind::Constant | ItemKind::Static => Self::Value,
            ItemKind::Macro | ItemKind::ProcAttribute | ItemKind::ProcDerive => Self::Macro,
            _ => Self::Type,
        }
    }
}

type Names<'a> = BTreeMap<(String, Namespace), Export<'a>>;

/// The public paths of a set of crates.
#[derive(Default)]
pub(crate) struct Exports<'a> {
    /// Items by the path of their definition, which is how one crate's JSON refers to another's items.
    definitions: HashMap<(&'a [String], Namespace), Definition<'a>>,
    paths: Names<'a>,
    /// The shortest public path of each type.
    type_names: HashMap<Key, String>,
    /// Types by `crate::_::Name`, the name of a type that appears in signatures but cannot be imported.
    unnameable: HashMap<String, Definition<'a>>,
}

impl<'a> Exports<'a> {
    /// Walks the module trees of the crates.
    pub(crate) fn new(crates: &'a [Crate]) -> Self {
        let mut exports = Self::default();
        for krate in crates {
            for (id, summary) in krate.paths.iter().filter(|(_, summary)| summary.crate_id == 0) {
                if let Some(item) = krate.index.get(id) {
                    let key = (&summary.path[..], Namespace::of(summary.kind));
                    exports.definitions.insert(key, Definition { krate, item });
                }
            }
        }
        for krate in crates {
            let item = &krate.index[&krate.root];
            let name = item.name.as_deref().unwrap_or_default();
            exports.walk(name, Definition { krate, item }, &mut Vec::new());
        }
        exports.name_types();
        exports
    }

    /// Returns every public path with what it names.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (&str, &Export<'a>)> {
        self.paths
            .iter()
            .map(|((path, _), export)| (path.as_str(), export))
    }

    /// Returns the one name that signatures use for a type, or `None` if the item is not a type.
    pub(crate) fn type_name(&self, definition: Definition<'_>) -> Option<&str> {
        self.type_names.get(&definition.key()).map(String::as_str)
    }

    /// Returns the name that signatures use for the type at a path, or `None` if no type has that path.
    pub(crate) fn resolve(&self, path: &str) -> Option<&str> {
        match self.paths.get(&(path.to_owned(), Namespace::Type)) {
            Some(Export::Own(definition)) => self.type_name(*definition),
            Some(Export::Foreign(_)) => None,
            None => self.type_name(*self.unnameable.get(path)?),
        }
    }

    /// Returns what an id in a crate's JSON refers to.
    pub(crate) fn lookup(&self, krate: &'a Crate, id: &Id) -> Option<Export<'a>> {
        if let Some(item) = krate.index.get(id).filter(|item| item.crate_id == 0) {
            return Some(Export::Own(Definition { krate, item }));
        }
        let summary = krate.paths.get(id)?;
        let key = (&summary.path[..], Namespace::of(summary.kind));
        Some(match self.definitions.get(&key) {
            Some(definition) => Export::Own(*definition),
            None => Export::Foreign(foreign_name(&summary.path)),
        })
    }

    fn walk(&mut self, path: &str, module: Definition<'a>, ancestors: &mut Vec<Key>) {
        // A module can re-export one of its ancestors, which makes infinitely many paths.
        if ancestors.contains(&module.key()) {
            return;
        }
        ancestors.push(module.key());
        for ((name, namespace), export) in self.names_in(module, &mut Vec::new()) {
            let path = format!("{path}::{name}");
            if let Export::Own(inner) = export
                && matches!(inner.item.inner, ItemEnum::Module(_))
            {
                self.walk(&path, inner, ancestors);
            }
            self.paths.insert((path, namespace), export);
        }
        ancestors.pop();
    }

    /// Returns the public names in a module or enum. An explicit name shadows one from a glob.
    fn names_in(&self, parent: Definition<'a>, globbed: &mut Vec<Key>) -> Names<'a> {
        let (mut names, mut from_globs) = (Names::new(), Names::new());
        let children = match &parent.item.inner {
            _ if globbed.contains(&parent.key()) => return names,
            ItemEnum::Module(module) => &module.items,
            ItemEnum::Enum(enumeration) => &enumeration.variants,
            _ => return names,
        };
        globbed.push(parent.key());
        for child in children.iter().filter_map(|id| parent.sibling(id)) {
            let is_variant = matches!(child.item.inner, ItemEnum::Variant(_));
            if child.item.visibility != Visibility::Public && !is_variant {
                continue;
            }
            let (name, id) = match &child.item.inner {
                ItemEnum::Use(import) => (Some(&import.name), import.id),
                _ => (child.item.name.as_ref(), Some(child.item.id)),
            };
            let (Some(name), Some(id)) = (name, id) else {
                continue;
            };
            let is_glob = matches!(&child.item.inner, ItemEnum::Use(import) if import.is_glob);
            match self.lookup(parent.krate, &id) {
                Some(Export::Own(source)) if is_glob => from_globs.extend(self.names_in(source, globbed)),
                Some(Export::Own(target)) => {
                    let namespace = Namespace::of(target.item.inner.item_kind());
                    names.insert((name.clone(), namespace), Export::Own(self.unalias(target)));
                }
                Some(foreign) => {
                    let namespace = Namespace::of(parent.krate.paths[&id].kind);
                    names.insert((name.clone(), namespace), foreign);
                }
                None => {}
            }
        }
        globbed.pop();
        from_globs.extend(names);
        from_globs
    }

    /// Returns the type that an alias only renames, as `type Old<T> = New<T>` does; otherwise the item
    /// itself.
    fn unalias(&self, definition: Definition<'a>) -> Definition<'a> {
        let ItemEnum::TypeAlias(alias) = &definition.item.inner else {
            return definition;
        };
        let Type::ResolvedPath(target) = &alias.type_ else {
            return definition;
        };
        let arguments = match target.args.as_deref() {
            Some(GenericArgs::AngleBracketed { args, .. }) => &args[..],
            _ => &[],
        };
        let passed_on = arguments.iter().map(|argument| match argument {
            GenericArg::Lifetime(name) | GenericArg::Type(Type::Generic(name)) => Some(name),
            GenericArg::Const(constant) => Some(&constant.expr),
            _ => None,
        });
        let parameters = alias
            .generics
            .params
            .iter()
            .map(|parameter| Some(&parameter.name));
        match self.lookup(definition.krate, &target.id) {
            Some(Export::Own(target)) if passed_on.eq(parameters) => Some(self.unalias(target))
                .filter(|target| target.is_type())
                .unwrap_or(definition),
            _ => definition,
        }
    }

    /// Gives each type its shortest path as its name, and `crate::_::Name` if it has none.
    fn name_types(&mut self) {
        let mut types: Vec<(&String, Definition<'a>)> = Vec::new();
        for ((path, _), export) in &self.paths {
            match export {
                Export::Own(definition) if definition.is_type() => types.push((path, *definition)),
                _ => {}
            }
        }
        types.sort_by_key(|(path, _)| (path.matches("::").count(), *path));
        for (path, definition) in types {
            self.type_names
                .entry(definition.key())
                .or_insert_with(|| path.clone());
        }
        let mut defined: Vec<_> = self
            .definitions
            .iter()
            .filter(|(_, found)| found.is_type())
            .collect();
        defined.sort_by_key(|((path, _), found)| (self.type_names.contains_key(&found.key()), *path));
        for ((path, _), definition) in defined {
            let name = format!("{}::_::{}", path[0], path[path.len() - 1]);
            // A type that has a path is registered too, since it may have had none in the release.
            self.unnameable.entry(name.clone()).or_insert(*definition);
            self.type_names.entry(definition.key()).or_insert(name);
        }
    }

    /// Returns the types that signatures can mention but no program can import, with their names.
    pub(crate) fn unnameable_types(&self) -> impl Iterator<Item = (&str, Definition<'a>)> {
        let all = self
            .unnameable
            .iter()
            .map(|(name, found)| (name.as_str(), *found));
        all.filter(|(name, found)| self.type_name(*found) == Some(name))
    }
}

/// Modules of the standard library whose items are listed by name alone, which halves the size of a listing.
const UNQUALIFIED: &[&str] = &[
    "clone", "cmp", "convert", "default", "marker", "option", "panic", "result", "string", "vec",
];

/// Names an item of a dependency without its private modules, which change from version to version.
fn foreign_name(path: &[String]) -> String {
    match path {
        [krate, module, .., name] if ["std", "core", "alloc"].contains(&krate.as_str()) => {
            if UNQUALIFIED.contains(&module.as_str()) {
                name.clone()
            } else {
                format!("std::{module}::{name}")
            }
        }
        [krate, .., name] => format!("{krate}::{name}"),
        _ => path.join("::"),
    }
}
