//! A macro for enums that files store as strings, so that each string is spelled in one place.

/// Defines an enum whose variants each have a string name.
#[macro_export]
macro_rules! words {
    ($(#[$about:meta])* $name:ident { $($(#[$of:meta])* $variant:ident = $word:literal),* $(,)? }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
        pub enum $name { $($(#[$of])* #[serde(rename = $word)] $variant),* }

        impl $name {
            /// All variants.
            pub const ALL: &[$name] = &[$($name::$variant),*];

            /// The name that files use for this variant.
            #[inline]
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $word),* }
            }

            /// The variant with this name, if there is one.
            #[inline]
            pub fn of(word: &str) -> Option<$name> {
                match word {
                    $($word => Some($name::$variant),)*
                    _ => None,
                }
            }

            /// The name as a shared string, which avoids a copy for each event.
            pub fn shared(self) -> std::sync::Arc<str> {
                static NAMES: std::sync::LazyLock<Vec<std::sync::Arc<str>>> =
                    std::sync::LazyLock::new(|| vec![$($word.into()),*]);
                NAMES[self as usize].clone()
            }
        }

        impl $crate::schemars::JsonSchema for $name {
            #[inline]
            fn inline_schema() -> bool {
                true
            }

            #[inline]
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            #[inline]
            fn json_schema(_: &mut $crate::schemars::SchemaGenerator) -> $crate::schemars::Schema {
                $crate::schemars::json_schema!({ "type": "string", "enum": [$($word),*] })
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;

            fn from_str(s: &str) -> Result<Self, String> {
                $name::of(s).ok_or_else(|| format!("`{s}` is none of: {}", [$($word),*].join(", ")))
            }
        }
    };
}
