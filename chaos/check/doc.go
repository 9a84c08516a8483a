// Package check verifies what a registry's clients observed during fault injection. Its results are a pure function of
// the recorded history and observations, so they can be reproduced from the files of a run.
//
// # Guarantees
//
//   - A history contains every call, including calls that got no response. If it overflows, it reports an error and the
//     run is void, because a missing write causes false violations and a missing read hides real ones.
//   - An operation with an unknown outcome may take effect at any time after its call, or never. It counts as rejected
//     only if the response proves that it had no effect (see [Judge]).
//   - A check that times out never counts as a pass.
//   - Each violation names its rule and includes evidence.
//
// # Non-guarantees
//
// The package takes no measurements and makes no network calls. It trusts the recorder's clock, a single monotonic clock
// for all clients. It imports no other Pontoon package, so that it cannot inherit their bugs.
package check
