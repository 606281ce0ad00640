//! Every path that the documentation of a release has shown, apart from generated code. Most are internal now. These
//! files stop compiling if one is removed. To rename one, keep the old name in its crate's `compat.rs`.
#![allow(dead_code, deprecated, unused_imports, reason = "only compiled")]

macro_rules! items {
    ($($($parent:ident)::+: $($item:ident)+;)+) => {$(
        const _: () = {
            use $($parent)::+ as parent;
            use parent::{$($item),+};
        };
    )+};
}

macro_rules! fields {
    ($($owner:ty: $($field:ident)+;)+) => {$(
        const _: fn(&$owner) = |value| {
            $(let _ = &value.$field;)+
        };
    )+};
}

macro_rules! methods {
    ($($owner:ty: $($method:ident)+;)+) => {$(
        const _: () = {
            $(let _ = <$owner>::$method;)+
        };
    )+};
}

mod fields;
mod generics;
mod items;
mod methods;
mod variants;
