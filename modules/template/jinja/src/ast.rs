//! The syntax tree of a template.

use std::rc::Rc;

use crate::value::Value;

/// Statements, each with its line.
pub(crate) type Body = Vec<(Statement, usize)>;

pub(crate) enum Expr {
    Constant(Value),
    Name(String),
    List(Vec<Expr>),
    Tuple(Vec<Expr>),
    Map(Vec<(Expr, Expr)>),
    Attribute(Box<Expr>, String),
    Item(Box<[Expr; 2]>),
    /// The sequence, and the start, stop and step.
    Slice(Box<[Expr; 4]>),
    Unary(&'static str, Box<Expr>),
    Binary(&'static str, Box<[Expr; 2]>),
    /// A chain such as `a < b <= c`.
    Compare(Box<Expr>, Vec<(&'static str, Expr)>),
    /// The condition, and the two results.
    If(Box<[Expr; 3]>),
    Call(Box<Expr>, Vec<Argument>),
    Filter(Box<Expr>, String, Vec<Argument>),
    Test(Box<Expr>, String, Vec<Argument>),
    /// The output of a `set` or `filter` block.
    Captured(Body),
    /// The body of a `call` block.
    Caller(Rc<Macro>),
}

pub(crate) enum Argument {
    Positional(Expr),
    Named(String, Expr),
    /// `*list` or `**map`.
    Spread(Expr),
}

/// What a value is assigned to.
pub(crate) enum Target {
    Name(String),
    /// A field of a namespace.
    Field(String, String),
    Tuple(Vec<Target>),
}

pub(crate) struct Loop {
    pub(crate) target: Target,
    pub(crate) items: Expr,
    pub(crate) condition: Option<Expr>,
    pub(crate) body: Body,
    /// Whether the body reads `loop`. Otherwise, an included file cannot either.
    pub(crate) has_progress: bool,
    pub(crate) otherwise: Body,
}

pub(crate) struct Macro {
    pub(crate) name: String,
    /// Each with its default.
    pub(crate) parameters: Vec<(String, Option<Expr>)>,
    pub(crate) body: Body,
    /// Whether the body reads `caller`.
    pub(crate) has_caller: bool,
}

/// What becomes of another template.
pub(crate) enum Load {
    Include {
        may_be_missing: bool,
    },
    Extend,
    /// It is imported under this name.
    Module(String),
    /// These names are imported, each under the second.
    Names(Vec<(String, String)>),
}

pub(crate) enum Statement {
    Text(Value),
    Print(Expr),
    If(Vec<(Expr, Body)>),
    For(Box<Loop>),
    Set(Target, Expr),
    /// A name that is set further down, and that an inner block reads before.
    Declare(String),
    With(Vec<(Target, Expr)>, Body),
    Macro(Rc<Macro>),
    Block(Rc<Macro>),
    Load {
        name: Expr,
        how: Load,
        has_context: bool,
    },
}
