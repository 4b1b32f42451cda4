//! Prints types and signatures so that the text depends only on their meaning.
//!
//! A type has one name whatever path the source uses, aliases and `Self` are expanded, generic parameters are
//! numbered (`$0`, `'$1`), bounds are sorted into a `where` clause, and argument names are left out.

use std::collections::{BTreeSet, HashMap};

use rustdoc_types::{
    Abi, AssocItemConstraintKind, Crate, FunctionHeader, FunctionSignature, GenericArg, GenericArgs,
    GenericBound, GenericParamDef, GenericParamDefKind, Generics, ItemEnum, Path, PreciseCapturingArg, Term,
    TraitBoundModifier, Type, TypeAlias, WherePredicate,
};

use crate::exports::{Export, Exports};

/// Prints the types of one scope of one crate.
#[derive(Clone)]
pub(crate) struct Printer<'a> {
    exports: &'a Exports<'a>,
    krate: &'a Crate,
    /// The text for each generic parameter in scope, and for `Self`.
    substitutions: HashMap<String, String>,
    /// How many generic parameters enclosing scopes have numbered.
    numbered: usize,
}

/// Joins texts with a separator.
pub(crate) fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().collect::<Vec<_>>().join(separator)
}

/// Puts a non-empty text between two others; an empty text stays empty.
pub(crate) fn wrap(before: &str, text: &str, after: &str) -> String {
    if text.is_empty() {
        String::new()
    } else {
        format!("{before}{text}{after}")
    }
}

/// Returns whether the compiler made the parameter for an `impl Trait` argument.
fn is_synthetic(parameter: &GenericParamDef) -> bool {
    matches!(
        parameter.kind,
        GenericParamDefKind::Type {
            is_synthetic: true,
            ..
        }
    )
}

impl<'a> Printer<'a> {
    /// Creates a printer for the top-level scope of a crate.
    pub(crate) fn new(exports: &'a Exports<'a>, krate: &'a Crate) -> Self {
        Self {
            exports,
            krate,
            substitutions: HashMap::new(),
            numbered: 0,
        }
    }

    /// Returns a printer for the scope that declares these generic parameters.
    pub(crate) fn scope(&self, parameters: &[GenericParamDef]) -> Self {
        let mut inner = self.clone();
        for parameter in parameters.iter().filter(|parameter| !is_synthetic(parameter)) {
            let tick = if parameter.name.starts_with('\'') { "'" } else { "" };
            inner
                .substitutions
                .insert(parameter.name.clone(), format!("{tick}${}", inner.numbered));
            inner.numbered += 1;
        }
        inner
    }

    /// Returns a printer for which `Self` is this type.
    pub(crate) fn with_self(mut self, self_type: &Type) -> Self {
        let text = self.ty(self_type);
        self.substitutions.insert("Self".to_owned(), text);
        self
    }

    /// Prints a parameter list such as `<'$0, $1 = u8>`, or nothing if there are no parameters.
    pub(crate) fn parameters(&self, generics: &Generics) -> String {
        let declared = generics
            .params
            .iter()
            .filter(|parameter| !is_synthetic(parameter));
        let printed = declared.map(|parameter| {
            let name = self.name(&parameter.name);
            match &parameter.kind {
                GenericParamDefKind::Type {
                    default: Some(default),
                    ..
                } => format!("{name} = {}", self.ty(default)),
                GenericParamDefKind::Const { type_, default } => {
                    let default = wrap(" = ", default.as_deref().unwrap_or_default(), "");
                    format!("const {name}: {}{default}", self.ty(type_))
                }
                _ => name,
            }
        });
        wrap("<", &join(printed, ", "), ">")
    }

    /// Prints all bounds as a `where` clause with a leading space, or nothing if there are none.
    pub(crate) fn predicates(&self, generics: &Generics) -> String {
        let mut all = BTreeSet::new();
        let mut add = |subject: String, bounds: BTreeSet<String>| {
            all.extend(bounds.iter().map(|bound| format!("{subject}: {bound}")));
        };
        let lifetimes = |names: &[String]| names.iter().map(|name| self.name(name)).collect();
        for parameter in generics
            .params
            .iter()
            .filter(|parameter| !is_synthetic(parameter))
        {
            let name = self.name(&parameter.name);
            match &parameter.kind {
                GenericParamDefKind::Lifetime { outlives } => add(name, lifetimes(outlives)),
                GenericParamDefKind::Type { bounds, .. } => add(name, self.bound_set(bounds)),
                GenericParamDefKind::Const { .. } => {}
            }
        }
        for predicate in &generics.where_predicates {
            match predicate {
                WherePredicate::BoundPredicate {
                    type_,
                    bounds,
                    generic_params,
                } => {
                    let inner = self.scope(generic_params);
                    add(inner.ty(type_), inner.bound_set(bounds));
                }
                WherePredicate::LifetimePredicate { lifetime, outlives } => {
                    add(self.name(lifetime), lifetimes(outlives));
                }
                WherePredicate::EqPredicate { lhs, rhs } => add(self.ty(lhs), [self.term(rhs)].into()),
            }
        }
        wrap(" where ", &join(all, ", "), "")
    }

    /// Prints the arguments, the result and the qualifiers other than `const` of a function.
    pub(crate) fn function(&self, signature: &FunctionSignature, header: &FunctionHeader) -> String {
        let inputs = signature.inputs.iter().map(|(name, input)| {
            let receiver = if name == "self" { "self: " } else { "" };
            format!("{receiver}{}", self.ty(input))
        });
        let mut text = self.call(inputs, signature.output.as_ref());
        for (is_set, qualifier) in [(header.is_async, " async"), (header.is_unsafe, " unsafe")] {
            text += if is_set { qualifier } else { "" };
        }
        if header.abi != Abi::Rust {
            text += &format!(" extern {:?}", header.abi);
        }
        text
    }

    /// Prints a type.
    pub(crate) fn ty(&self, ty: &Type) -> String {
        match ty {
            Type::ResolvedPath(path) => self.path(path),
            Type::Generic(name) => self.name(name),
            Type::Primitive(name) => name.clone(),
            Type::Infer => "_".to_owned(),
            Type::Tuple(types) if types.len() == 1 => format!("({},)", self.ty(&types[0])),
            Type::Tuple(types) => format!("({})", join(types.iter().map(|ty| self.ty(ty)), ", ")),
            Type::Slice(element) => format!("[{}]", self.ty(element)),
            Type::Array { type_, len } => format!("[{}; {}]", self.ty(type_), self.name(len)),
            Type::Pat { type_, .. } => self.ty(type_),
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds)),
            Type::DynTrait(object) => {
                let traits = object
                    .traits
                    .iter()
                    .map(|one| self.scope(&one.generic_params).path(&one.trait_));
                let lifetime = object.lifetime.iter().map(|name| self.name(name));
                format!(
                    "dyn {}",
                    join(traits.chain(lifetime).collect::<BTreeSet<_>>(), " + ")
                )
            }
            Type::FunctionPointer(pointer) => {
                let inner = self.scope(&pointer.generic_params);
                format!("fn{}", inner.function(&pointer.sig, &pointer.header))
            }
            Type::RawPointer { is_mutable, type_ } => {
                format!(
                    "*{} {}",
                    if *is_mutable { "mut" } else { "const" },
                    self.ty(type_)
                )
            }
            Type::BorrowedRef {
                lifetime,
                is_mutable,
                type_,
            } => {
                let lifetime = lifetime
                    .as_ref()
                    .map(|name| self.name(name))
                    .filter(|name| name != "'_");
                let lifetime = wrap("", &lifetime.unwrap_or_default(), " ");
                format!(
                    "&{lifetime}{}{}",
                    if *is_mutable { "mut " } else { "" },
                    self.ty(type_)
                )
            }
            Type::QualifiedPath {
                name,
                args,
                self_type,
                ..
            } => {
                format!(
                    "<{}>::{name}{}",
                    self.ty(self_type),
                    self.arguments(args.as_deref())
                )
            }
        }
    }

    /// Prints a type or trait with its generic arguments.
    pub(crate) fn path(&self, path: &Path) -> String {
        let name = match self.exports.lookup(self.krate, &path.id) {
            Some(Export::Own(definition)) => {
                if let ItemEnum::TypeAlias(alias) = &definition.item.inner {
                    return self.expand(definition.krate, alias, path.args.as_deref());
                }
                self.exports
                    .type_name(definition)
                    .unwrap_or(&path.path)
                    .to_owned()
            }
            Some(Export::Foreign(name)) => name,
            None => path.path.clone(),
        };
        name + &self.arguments(path.args.as_deref())
    }

    /// Prints bounds, sorted and joined by `+`.
    pub(crate) fn bounds(&self, bounds: &[GenericBound]) -> String {
        join(self.bound_set(bounds), " + ")
    }

    fn bound_set(&self, bounds: &[GenericBound]) -> BTreeSet<String> {
        let print = |bound: &GenericBound| match bound {
            GenericBound::TraitBound {
                trait_,
                generic_params,
                modifier,
            } => {
                let maybe = if *modifier == TraitBoundModifier::Maybe {
                    "?"
                } else {
                    ""
                };
                format!("{maybe}{}", self.scope(generic_params).path(trait_))
            }
            GenericBound::Outlives(name) => self.name(name),
            GenericBound::Use(captures) => {
                use PreciseCapturingArg::{Lifetime, Param};
                let names = captures
                    .iter()
                    .map(|(Lifetime(name) | Param(name))| self.name(name));
                format!("use<{}>", join(names, ", "))
            }
        };
        bounds.iter().map(print).collect()
    }

    /// Prints the target of an alias, with the alias's parameters replaced by these arguments.
    fn expand(&self, krate: &'a Crate, alias: &TypeAlias, arguments: Option<&GenericArgs>) -> String {
        let arguments = match arguments {
            Some(GenericArgs::AngleBracketed { args, .. }) => &args[..],
            _ => &[],
        };
        let mut arguments = arguments.iter().peekable();
        let mut inner = Self {
            numbered: self.numbered,
            ..Self::new(self.exports, krate)
        };
        for parameter in &alias.generics.params {
            let is_lifetime = parameter.name.starts_with('\'');
            let given = arguments.next_if(|next| matches!(next, GenericArg::Lifetime(_)) == is_lifetime);
            let text = match (given, &parameter.kind) {
                (Some(given), _) => self.argument(given),
                (
                    None,
                    GenericParamDefKind::Type {
                        default: Some(default),
                        ..
                    },
                ) => inner.ty(default),
                (
                    None,
                    GenericParamDefKind::Const {
                        default: Some(default),
                        ..
                    },
                ) => default.clone(),
                (None, _) => "'_".to_owned(),
            };
            inner.substitutions.insert(parameter.name.clone(), text);
        }
        inner.ty(&alias.type_)
    }

    fn arguments(&self, arguments: Option<&GenericArgs>) -> String {
        match arguments {
            None => String::new(),
            Some(GenericArgs::ReturnTypeNotation) => "(..)".to_owned(),
            Some(GenericArgs::Parenthesized { inputs, output }) => {
                self.call(inputs.iter().map(|input| self.ty(input)), output.as_ref())
            }
            Some(GenericArgs::AngleBracketed { args, constraints }) => {
                let given = args
                    .iter()
                    .map(|argument| self.argument(argument))
                    .filter(|text| text != "'_");
                let constraints = constraints.iter().map(|constraint| {
                    let name = constraint.name.clone() + &self.arguments(constraint.args.as_deref());
                    match &constraint.binding {
                        AssocItemConstraintKind::Equality(term) => format!("{name} = {}", self.term(term)),
                        AssocItemConstraintKind::Constraint(bounds) => {
                            format!("{name}: {}", self.bounds(bounds))
                        }
                    }
                });
                wrap("<", &join(given.chain(constraints), ", "), ">")
            }
        }
    }

    fn argument(&self, argument: &GenericArg) -> String {
        match argument {
            GenericArg::Lifetime(name) => self.name(name),
            GenericArg::Type(ty) => self.ty(ty),
            GenericArg::Const(constant) => self.name(&constant.expr),
            GenericArg::Infer => "_".to_owned(),
        }
    }

    fn term(&self, term: &Term) -> String {
        match term {
            Term::Type(ty) => self.ty(ty),
            Term::Constant(constant) => self.name(&constant.expr),
        }
    }

    fn call(&self, inputs: impl Iterator<Item = String>, output: Option<&Type>) -> String {
        let output = output.map(|ty| self.ty(ty)).filter(|text| text != "()");
        format!(
            "({}){}",
            join(inputs, ", "),
            wrap(" -> ", &output.unwrap_or_default(), "")
        )
    }

    fn name(&self, name: &str) -> String {
        self.substitutions
            .get(name)
            .map_or(name, String::as_str)
            .to_owned()
    }
}
