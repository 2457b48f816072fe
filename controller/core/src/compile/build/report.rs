//! The outcome of an object's unit, as its status, conditions and events.

use std::sync::Arc;

use serde_json::Value;

use super::rows::{self, NOT_YET};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::cost;
use crate::model::isolation::OVER_BUDGET;
use crate::model::kinds::HasKind;
use crate::model::projected::{SubnetView, VpcView};
use crate::model::resource::Resource;
use crate::model::review::{Cause, Explanation, Missing};
use crate::model::validate::subnet::MAX_LABEL;
use crate::model::validate::{excerpt, summary};
use crate::model::watched::Payload;

const PENDING: &str = "Pending";
const INVALID: &str = "InvalidSpec";
const VPC_EIP: &str = "ovn.kubernetes.io/vpc_eip";

/// Why an object is not ready.
#[derive(Clone, Debug)]
pub(in crate::compile) struct Problem {
    pub(in crate::compile) reason: Arc<str>,
    pub(in crate::compile) message: String,
    cause: Option<Box<Cause>>,
}

impl Problem {
    pub(in crate::compile) fn is_pending(&self) -> bool {
        *self.reason == *PENDING
    }

    pub(in crate::compile) fn is_invalid(&self) -> bool {
        *self.reason == *INVALID
    }

    pub(in crate::compile) fn because(self, cause: Cause) -> Self {
        Self { cause: Some(Box::new(cause)), ..self }
    }

    /// The same problem in other words.
    pub(in crate::compile) fn reworded(self, message: &str) -> Self {
        Self { message: excerpt(message, 1000), ..self }
    }
}

pub(in crate::compile) type Outcome<T = ()> = Result<T, Problem>;

pub(in crate::compile) fn problem<T>(reason: &str, message: impl Into<String>) -> Outcome<T> {
    Err(Problem { reason: reason.into(), message: excerpt(&message.into(), 1000), cause: None })
}

pub(in crate::compile) fn invalid<T>(message: impl Into<String>) -> Outcome<T> {
    problem(INVALID, message)
}

pub(in crate::compile) fn conflict<T>(message: impl Into<String>) -> Outcome<T> {
    problem("Conflict", message)
}

/// Something that normally passes, and so causes no warning.
pub(in crate::compile) fn pending<T>(message: impl Into<String>) -> Outcome<T> {
    problem(PENDING, message)
}

/// An object that a spec refers to.
pub(in crate::compile) fn found<T>(object: Option<T>, kind: &str, name: &str) -> Outcome<T> {
    match object {
        Some(object) => Ok(object),
        None if name.is_empty() => invalid(format!("the spec names no {kind}")),
        None => problem("NotFound", format!("{kind} {name} does not exist")).map_err(|problem| {
            match Resource::find(kind).filter(|resource| !resource.namespaced) {
                Some(resource) => problem.because(Cause::Missing(Missing::object(resource.kind, name))),
                None => problem,
            }
        }),
    }
}

/// A subnet that can be used.
pub(in crate::compile) fn subnet(view: &dyn View, name: &str) -> Outcome<Arc<SubnetView>> {
    let subnet = found(view.subnet(name), "Subnet", name)?;
    match &subnet.invalid {
        Some((_, message)) => {
            let vpc = &subnet.spec.vpc;
            let missing = view.vpc(vpc).is_none().then(|| Missing::object(Kind::Vpc, vpc));
            invalid(format!("Subnet {name} cannot be used: {message}"))
                .map_err(|problem| problem.because(Cause::Inherited(missing)))
        }
        None => Ok(subnet),
    }
}

/// A Vpc that has a router.
pub(in crate::compile) fn vpc(view: &dyn View, name: &str) -> Outcome<Arc<VpcView>> {
    let vpc = found(view.vpc(name), "Vpc", name)?;
    if vpc.mirrored || vpc.never_accepted {
        return invalid(format!("Vpc {name} has no router that Weir manages"));
    }
    Ok(vpc)
}

pub(in crate::compile) fn reference<T: HasKind + Payload>(object: &T) -> ObjectRef {
    ObjectRef::namespaced(T::KIND, object.meta().namespace.clone(), object.meta().name.clone())
}

/// States the `Ready` condition and the fields of `status`. Success waits for the unit's rows.
pub(in crate::compile) fn status<T: HasKind + Payload, V>(
    facts: &mut Facts,
    object: &T,
    outcome: &Outcome<V>,
    status: Value,
) {
    let (object, uid) = (reference(object), &object.meta().uid);
    let gate = ready(facts, &object, uid, outcome);
    let fields =
        status.as_object().into_iter().flatten().map(|(key, value)| (key.as_str().into(), value.clone()));
    rows::kube(facts, &object, uid, gate, Fields::Status(fields.collect()));
}

/// States the `Ready` condition alone, and returns when it is written.
pub(in crate::compile) fn ready<V>(
    facts: &mut Facts,
    object: &ObjectRef,
    uid: &Arc<str>,
    outcome: &Outcome<V>,
) -> Gate {
    let (gate, why) = match outcome {
        Ok(_) => (Gate::Committed, ("ReconcileSuccess", "")),
        Err(problem) => (Gate::Now, (&*problem.reason, &*problem.message)),
    };
    if outcome.as_ref().is_err_and(|problem| !problem.is_pending()) {
        rows::warning(facts, object, uid, why.0, why.1);
    }
    if let Err(Problem { message, cause: Some(cause), .. }) = outcome {
        explain(facts, message, Cause::clone(cause));
    }
    rows::condition(facts, object, uid, gate, ("Ready", outcome.is_ok()), why);
    gate
}

/// Tells the webhook the cause of the condition or event with this message.
pub(in crate::compile) fn explain(facts: &mut Facts, message: &str, cause: Cause) {
    facts.explanation = Some(Box::new(Explanation { message: message.into(), cause }));
}

/// States the `Degraded` condition: the parts of the spec that have no effect.
pub(in crate::compile) fn degraded<T: HasKind + Payload, V>(
    facts: &mut Facts,
    object: &T,
    outcome: &Outcome<V>,
    notes: &[&str],
) {
    let (object, uid) = (reference(object), &object.meta().uid);
    let gate = if outcome.is_ok() { Gate::Committed } else { Gate::Now };
    let message = summary(notes);
    let why = message.as_deref().map_or(("AllFieldsApplied", ""), |message| (NOT_YET, message));
    rows::condition(facts, &object, uid, gate, ("Degraded", message.is_some()), why);
    if message.is_some() {
        rows::warning(facts, &object, uid, why.0, why.1);
    }
}

/// Warns about a cluster-scoped object over the flow budget. It applies all the same.
pub(in crate::compile) fn cost(
    view: &dyn View,
    facts: &mut Facts,
    object: &ObjectRef,
    uid: &Arc<str>,
    flows: u64,
) {
    let budget = view.config().isolation.flow_budget;
    if cost::exceeds(flows, budget) {
        let message = format!(
            "its rules need about {flows} flows on a node, more than --flow-budget={budget}; they are enforced, but \
             may slow down ovn-controller"
        );
        rows::warning(facts, object, uid, OVER_BUDGET, &message);
    }
}

/// Checks that the objects of these kinds are known, before something is removed for their absence.
pub(in crate::compile) fn readable(view: &dyn View, kinds: &[Kind]) -> Outcome {
    let unreadable = view.stores().unreadable().find(|kind| kinds.contains(kind));
    unreadable.map_or(Ok(()), |kind| pending(format!("the controller cannot list {}", kind.plural())))
}

/// Whether the object has Weir's finalizer. Rules need none, but Kube-OVN leaves its own on them.
pub(in crate::compile) fn finalizer<T: HasKind + Payload>(facts: &mut Facts, object: &T, held: bool) {
    rows::kube(facts, &reference(object), &object.meta().uid, Gate::Now, Fields::Finalizer(held));
}

/// Writes values that Weir chose to the fields of the spec that are empty: each field's name, value and choice.
pub(in crate::compile) fn fill_spec<T: HasKind + Payload>(
    facts: &mut Facts,
    object: &T,
    fields: [(&str, &str, String); 2],
) {
    for (name, _, chosen) in
        fields.into_iter().filter(|(_, value, chosen)| value.is_empty() && !chosen.is_empty())
    {
        let field = Fields::Spec([(name.into(), chosen.into())].into());
        rows::kube(facts, &reference(object), &object.meta().uid, Gate::Now, field);
    }
}

/// States labels for clients to select by. A value that no label can hold becomes empty, since a refused patch
/// would hold back the status.
pub(in crate::compile) fn labels<T: HasKind + Payload>(
    facts: &mut Facts,
    object: &T,
    labels: &[(&str, &str)],
) {
    let fits = |value: &str| {
        let marks = ['-', '_', '.'];
        value.len() <= MAX_LABEL
            && value.trim_matches(marks) == value
            && value.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(&c))
    };
    let labels =
        labels.iter().map(|&(key, value)| (Arc::from(key), Arc::from(if fits(value) { value } else { "" })));
    rows::kube(facts, &reference(object), &object.meta().uid, Gate::Now, Fields::Labels(labels.collect()));
}

/// Sets an annotation.
pub(in crate::compile) fn annotation<T: HasKind + Payload>(
    facts: &mut Facts,
    object: &T,
    key: &str,
    value: &str,
) {
    let fields = Fields::Annotations([(key.into(), Some(value.into()))].into());
    rows::kube(facts, &reference(object), &object.meta().uid, Gate::Now, fields);
}

/// Names the EIP of a NAT rule in an annotation.
pub(in crate::compile) fn eip_name<T: HasKind + Payload>(facts: &mut Facts, rule: &T, eip: &str) {
    annotation(facts, rule, VPC_EIP, eip);
}

/// An optional value as text.
pub(in crate::compile) fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}
