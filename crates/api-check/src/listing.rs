//! The public items of a set of crates, and their text format.
//!
//! An entry is a line `<kind> <path>` followed by indented *facts*: one line for each thing that a program
//! can rely on, such as a field, a method or a trait implementation. A type has its facts under its shortest
//! path; each of its other paths has the single fact `= <shortest path>`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context, Result};
use rustdoc_types::{
    Attribute, Generics, Id, Impl, ItemEnum, StructKind, Trait, Type, VariantKind, Visibility,
};

use crate::exports::{Definition, Export, Exports};
use crate::signature::{Printer, join, wrap};

/// Starts a fact that names a trait item without a default. Adding one breaks every implementation.
pub(crate) const REQUIRES: &str = "requires ";

/// Starts a fact that names all fields or variants of a type, where a program can rely on having seen them all: in a
/// struct literal, a pattern without `..`, or a `match` without a wildcard.
pub(crate) const EXHAUSTIVE: &str = "exhaustive";

/// Traits that the compiler implements and that stable Rust cannot name.
const UNSTABLE_TRAITS: [&str; 4] = ["Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"];

/// The facts of one entry.
pub(crate) type Facts = BTreeSet<String>;

/// Facts by path and kind.
#[derive(Default)]
pub(crate) struct Listing(BTreeMap<(String, String), Facts>);

impl Listing {
    /// Lists everything that the crates export.
    pub(crate) fn of(exports: &Exports<'_>) -> Self {
        let mut listing = Self::default();
        for (path, export) in exports.paths() {
            let (kind, facts) = match export {
                Export::Own(definition) => describe(exports, path, *definition),
                Export::Foreign(name) => ("use", [format!("= {name}")].into()),
            };
            listing.add(kind, path, facts);
        }
        // A type without a path is public only if a listed signature leads to it. The others are behind hidden items.
        let mut unlisted = Vec::from_iter(exports.unnameable_types());
        while let Some(index) = unlisted.iter().position(|(name, _)| listing.mentions(name)) {
            let (name, definition) = unlisted.swap_remove(index);
            let (kind, facts) = describe(exports, name, definition);
            listing.add(kind, name, facts);
        }
        listing
    }

    /// Adds facts to an entry, which is created if it is new.
    pub(crate) fn add(&mut self, kind: &str, path: &str, facts: Facts) {
        self.0
            .entry((path.to_owned(), kind.to_owned()))
            .or_default()
            .extend(facts);
    }

    /// Returns whether a fact has this path as a whole word.
    fn mentions(&self, path: &str) -> bool {
        let facts = self.0.values().flatten().filter(|fact| fact.contains(path));
        facts
            .flat_map(|fact| fact.split(|c| !is_in_path(c)))
            .any(|word| word.trim_end_matches(':') == path)
    }

    /// Reads the format that [`fmt::Display`] writes. Lines that start with `#` are comments.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut listing = Self::default();
        let mut facts: Option<&mut Facts> = None;
        for (index, line) in text
            .lines()
            .enumerate()
            .filter(|(_, line)| !line.starts_with('#'))
        {
            let malformed = || {
                format!(
                    "line {} of the listing is malformed: `{line}`; restore it from git",
                    index + 1
                )
            };
            if let Some(fact) = line.strip_prefix("  ") {
                facts.as_mut().with_context(malformed)?.insert(fact.to_owned());
            } else {
                let (kind, path) = line.split_once(' ').with_context(malformed)?;
                facts = Some(listing.0.entry((path.to_owned(), kind.to_owned())).or_default());
            }
        }
        Ok(listing)
    }

    /// Returns the kind, path and facts of every entry.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, &str, &Facts)> {
        self.0
            .iter()
            .map(|((path, kind), facts)| (kind.as_str(), path.as_str(), facts))
    }

    /// Returns the facts of an entry, or `None` if there is no such entry.
    pub(crate) fn facts(&self, kind: &str, path: &str) -> Option<&Facts> {
        self.0.get(&(path.to_owned(), kind.to_owned()))
    }

    /// Counts the facts of all entries.
    pub(crate) fn fact_count(&self) -> usize {
        self.0.values().map(Facts::len).sum()
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, path, facts) in self.entries() {
            writeln!(f, "{kind} {path}")?;
            facts.iter().try_for_each(|fact| writeln!(f, "  {fact}"))?;
        }
        Ok(())
    }
}

/// Returns whether a character can be part of a path.
pub(crate) fn is_in_path(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == ':'
}

/// Returns the kind and the facts of the item at a path.
fn describe<'a>(exports: &'a Exports<'a>, path: &str, definition: Definition<'a>) -> (&'static str, Facts) {
    let mut entry = Entry {
        exports,
        definition,
        facts: Facts::new(),
    };
    let printer = Printer::new(exports, definition.krate);
    let kind = match &definition.item.inner {
        ItemEnum::Struct(_) => "struct",
        ItemEnum::Enum(_) => "enum",
        ItemEnum::Union(_) => "union",
        ItemEnum::Trait(_) => "trait",
        ItemEnum::Module(_) => "mod",
        ItemEnum::Function(_) => "fn",
        ItemEnum::Constant { .. } => "const",
        ItemEnum::Static(_) => "static",
        ItemEnum::TypeAlias(_) => "type",
        ItemEnum::Variant(_) => "variant",
        ItemEnum::Macro(_) | ItemEnum::ProcMacro(_) => "macro",
        _ => "item",
    };
    match exports.type_name(definition) {
        Some(name) if name != path => entry.add(format!("= {name}")),
        Some(_) => entry.add_type(&printer),
        None => entry.add_item(&printer, definition, "", ""),
    }
    (kind, entry.facts)
}

/// Collects the facts of one item.
struct Entry<'a> {
    exports: &'a Exports<'a>,
    definition: Definition<'a>,
    facts: Facts,
}

impl<'a> Entry<'a> {
    fn add(&mut self, fact: String) {
        self.facts.insert(fact);
    }

    fn children(&self, ids: &'a [Id]) -> impl Iterator<Item = Definition<'a>> + use<'a> {
        let definition = self.definition;
        ids.iter().filter_map(move |id| definition.sibling(id))
    }

    /// Adds the declaration of a type and returns the printer for its scope.
    fn declare(&mut self, printer: &Printer<'a>, generics: &Generics) -> Printer<'a> {
        let printer = printer.scope(&generics.params);
        self.add(format!(
            "Self{}{}",
            printer.parameters(generics),
            printer.predicates(generics)
        ));
        printer
    }

    fn add_type(&mut self, printer: &Printer<'a>) {
        let impls = match &self.definition.item.inner {
            ItemEnum::Struct(structure) => {
                let printer = self.declare(printer, &structure.generics);
                match &structure.kind {
                    StructKind::Unit => {
                        self.add("constructor Self".to_owned());
                        self.add_exhaustive(self.definition, "", &[], false);
                    }
                    StructKind::Plain {
                        fields,
                        has_stripped_fields,
                    } => {
                        self.add_fields(&printer, "", fields);
                        self.add_exhaustive(self.definition, "", fields, *has_stripped_fields);
                    }
                    StructKind::Tuple(fields) => {
                        let visible = Vec::from_iter(fields.iter().flatten().copied());
                        self.add_fields(&printer, "", &visible);
                        self.add_exhaustive(self.definition, "", &visible, visible.len() < fields.len());
                    }
                }
                &structure.impls
            }
            ItemEnum::Union(union) => {
                let printer = self.declare(printer, &union.generics);
                self.add_fields(&printer, "", &union.fields);
                &union.impls
            }
            ItemEnum::Enum(enumeration) => {
                let printer = self.declare(printer, &enumeration.generics);
                for variant in self.children(&enumeration.variants) {
                    self.add_item(&printer, variant, name(variant), "");
                }
                let is_partial = enumeration.has_stripped_variants;
                self.add_exhaustive(self.definition, "", &enumeration.variants, is_partial);
                &enumeration.impls
            }
            ItemEnum::Trait(declaration) => {
                self.add_trait(printer, declaration);
                &declaration.implementations
            }
            _ => return,
        };
        for block in self.children(impls) {
            if let ItemEnum::Impl(block) = &block.item.inner {
                self.add_impl(printer, block);
            }
        }
    }

    fn add_fields<'i>(&mut self, printer: &Printer<'a>, prefix: &str, ids: impl IntoIterator<Item = &'i Id>) {
        for id in ids {
            if let Some(field) = self.definition.sibling(id)
                && let ItemEnum::StructField(ty) = &field.item.inner
            {
                self.add(format!("field {prefix}{}: {}", name(field), printer.ty(ty)));
            }
        }
    }

    /// Adds the names of all members of a type or of the variant `label`, unless it is `#[non_exhaustive]` or also has
    /// private or hidden members.
    fn add_exhaustive(&mut self, owner: Definition<'a>, label: &str, members: &[Id], has_others: bool) {
        if has_others || is_non_exhaustive(owner) {
            return;
        }
        let members = members.iter().filter_map(|id| owner.sibling(id));
        let names = Vec::from_iter(BTreeSet::from_iter(members.map(name)));
        self.add(format!(
            "{EXHAUSTIVE}{}: [{}]",
            wrap(" ", label, ""),
            names.join(", ")
        ));
    }

    fn add_trait(&mut self, printer: &Printer<'a>, declaration: &'a Trait) {
        let printer = self.declare(printer, &declaration.generics);
        let safety = if declaration.is_unsafe { " unsafe" } else { "" };
        self.add(format!(
            "supertraits ({}){safety}",
            printer.bounds(&declaration.bounds)
        ));
        if declaration.is_dyn_compatible {
            self.add("dyn compatible".to_owned());
        }
        for member in self.children(&declaration.items) {
            self.add_item(&printer, member, name(member), "");
            let is_required = match &member.item.inner {
                ItemEnum::Function(function) => !function.has_body,
                ItemEnum::AssocConst { value, .. } => value.is_none(),
                _ => true,
            };
            if is_required {
                self.add(format!("{REQUIRES}{}", name(member)));
            }
        }
    }

    fn add_impl(&mut self, printer: &Printer<'a>, block: &'a Impl) {
        // A blanket implementation follows from the others, and is listed with its trait if that is public
        // here.
        if block.is_negative || block.blanket_impl.is_some() {
            return;
        }
        let printer = printer.scope(&block.generics.params).with_self(&block.for_);
        let target = printer.ty(&block.for_);
        let predicates = printer.predicates(&block.generics);
        let is_plain = self.exports.type_name(self.definition) == Some(&target) && predicates.is_empty();
        let context = if is_plain {
            String::new()
        } else {
            format!(" for {target}{predicates}")
        };
        let Some(implemented) = &block.trait_ else {
            for member in self.children(&block.items) {
                if member.item.visibility == Visibility::Public {
                    self.add_item(&printer, member, name(member), &context);
                }
            }
            return;
        };
        let implemented = printer.path(implemented);
        let is_trait = matches!(self.definition.item.inner, ItemEnum::Trait(_));
        if UNSTABLE_TRAITS.contains(&implemented.as_str()) || is_trait && self.is_own_type(&block.for_) {
            return;
        }
        self.add(format!("impl {implemented}{context}"));
        for member in self.children(&block.items) {
            if let ItemEnum::AssocType {
                generics,
                type_: Some(ty),
                ..
            } = &member.item.inner
            {
                let ty = printer.scope(&generics.params).ty(ty);
                self.add(format!(
                    "impl {implemented}{context} has type {} = {ty}",
                    name(member)
                ));
            }
        }
    }

    /// Returns whether a type has an entry of its own, which lists the traits that it implements.
    fn is_own_type(&self, ty: &Type) -> bool {
        matches!(ty, Type::ResolvedPath(path)
            if matches!(self.exports.lookup(self.definition.krate, &path.id), Some(Export::Own(_))))
    }

    /// Adds an item that has no members. `label` is its name, empty where the entry's path names it;
    /// `context` describes the `impl` block around it.
    fn add_item(&mut self, printer: &Printer<'a>, item: Definition<'a>, label: &str, context: &str) {
        match &item.item.inner {
            ItemEnum::Function(function) => {
                let printer = printer.scope(&function.generics.params);
                let parameters = printer.parameters(&function.generics);
                let signature = printer.function(&function.sig, &function.header);
                let predicates = printer.predicates(&function.generics);
                self.add(format!("fn {label}{parameters}{signature}{predicates}{context}"));
                if function.header.is_const {
                    self.add(format!("const fn{}{context}", wrap(" ", label, "")));
                }
            }
            ItemEnum::Constant { type_, .. } | ItemEnum::AssocConst { type_, .. } => {
                self.add(format!("const {label}: {}{context}", printer.ty(type_)));
            }
            ItemEnum::Static(variable) => {
                let mutable = if variable.is_mutable { " mut" } else { "" };
                self.add(format!("static{mutable}: {}", printer.ty(&variable.type_)));
            }
            ItemEnum::TypeAlias(alias) => {
                let printer = printer.scope(&alias.generics.params);
                self.add(format!(
                    "Self{} = {}",
                    printer.parameters(&alias.generics),
                    printer.ty(&alias.type_)
                ));
            }
            ItemEnum::AssocType { generics, bounds, .. } => {
                let printer = printer.scope(&generics.params);
                let bounds = wrap(": ", &printer.bounds(bounds), "");
                self.add(format!(
                    "type {label}{}{bounds}{}",
                    printer.parameters(generics),
                    printer.predicates(generics)
                ));
            }
            // A re-exported variant has its facts in the entry of its enum.
            ItemEnum::Variant(variant) if !label.is_empty() => {
                let prefix = format!("{label}.");
                let shape = match &variant.kind {
                    VariantKind::Plain => String::new(),
                    VariantKind::Tuple(fields) => {
                        self.add_fields(printer, &prefix, fields.iter().flatten());
                        format!("({})", join(fields.iter().map(|_| "_".to_owned()), ", "))
                    }
                    VariantKind::Struct {
                        fields,
                        has_stripped_fields,
                    } => {
                        self.add_fields(printer, &prefix, fields);
                        self.add_exhaustive(item, label, fields, *has_stripped_fields);
                        " { .. }".to_owned()
                    }
                };
                let openness = if is_non_exhaustive(item) {
                    " non_exhaustive"
                } else {
                    ""
                };
                self.add(format!("variant {label}{shape}{openness}"));
                if let Some(discriminant) = &variant.discriminant {
                    self.add(format!("discriminant {label} = {}", discriminant.value));
                }
            }
            ItemEnum::ProcMacro(derive) => {
                self.facts
                    .extend(derive.helpers.iter().map(|helper| format!("attribute {helper}")));
            }
            _ => {}
        }
    }
}

fn is_non_exhaustive(definition: Definition<'_>) -> bool {
    definition.item.attrs.contains(&Attribute::NonExhaustive)
}

fn name(definition: Definition<'_>) -> &str {
    definition.item.name.as_deref().unwrap_or_default()
}
