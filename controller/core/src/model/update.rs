//! What the pipeline takes in. These types can gain kinds, fields and variants.

use super::compiled::{Kind, ObjectRef};
use super::io::Input;
use super::watched::{Meta, Object};

/// A watched object with everything that the core reads of it. It is cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded(pub(crate) Object);

impl Decoded {
    /// The object's metadata.
    pub fn meta(&self) -> &Meta {
        self.0.meta()
    }

    /// A reference to the object.
    pub fn reference(&self) -> ObjectRef {
        self.0.reference()
    }

    /// Shares unchanged strings with the previous version, to save memory.
    pub fn share_with(&mut self, old: &Self) {
        self.0.share_with(&old.0);
    }
}

/// An input of [`crate::pipeline::Core::update`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Update {
    /// A watch delivered a new or changed object.
    Applied(Decoded),
    /// A watch listed a kind. All other objects of the kind are gone.
    Listed(Kind, Vec<Decoded>),
    /// A kind cannot be listed. The pipeline starts without it, and keeps the rows that may belong to its objects.
    Unreadable(Kind),
    /// An input that carries no object.
    Input(Input),
}
