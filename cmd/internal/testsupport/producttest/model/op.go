// Package model predicts the results of operations on Pontoon from the promises of its manual, and generates operations from a seed.
//
// It imports no Pontoon package, so it cannot share a mistake with the product. Operations are plain data and are legal in any state,
// so any subsequence of a run is a run. The model follows an observed result only where a Prediction explicitly allows several.
//
// A feature joins with one file that Features lists, and one file in the parent directory that executes its operations.
package model

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// Op is one request or event. Each Kind documents the fields that it uses.
type Op struct {
	Kind    string `json:"kind"`
	Site    int    `json:"site,omitempty"`
	User    string `json:"user,omitempty"` // one of Users or Secrets
	Project string `json:"project,omitempty"`
	Repo    string `json:"repo,omitempty"` // a name or a pattern
	Tag     string `json:"tag,omitempty"`  // a name or a pattern
	Image   string `json:"image,omitempty"`
	From    string `json:"from,omitempty"`
	FromTag string `json:"from_tag,omitempty"`
	Name    string `json:"name,omitempty"`
	Subject string `json:"subject,omitempty"`
	Role    string `json:"role,omitempty"`
	Secret  string `json:"secret,omitempty"`
	Mode    string `json:"mode,omitempty"`
	N       int    `json:"n,omitempty"`
	Via     string `json:"via,omitempty"` // the executor, if it is not that of Kind

	Password    string `json:"password,omitempty"`
	NewPassword string `json:"new_password,omitempty"`
}

func (op Op) String() string { return string(marshal(op)) }

// Duration returns N as seconds.
func (op Op) Duration() time.Duration { return time.Duration(op.N) * time.Second }

// Outcome classifies a response of either API.
type Outcome string

// The outcomes. No prediction accepts Failed.
const (
	OK              Outcome = "ok"
	Unauthenticated Outcome = "unauthenticated"
	Refused         Outcome = "refused" // denied, invalid or in conflict with the state
	NotFound        Outcome = "not found"
	Unavailable     Outcome = "unavailable"
	Failed          Outcome = "failed"
)

// Result is the product's response to an operation.
type Result struct {
	Outcome Outcome
	Values  []string // the content of the response in the model's names, in any order
	Detail  string   // only for failure messages
}

// Invariant names a promise of the manual. A failure is shrunk for as long as it violates the same invariant.
type Invariant string

// Accepted is violated by an error for which the manual gives no reason.
const Accepted Invariant = "a permitted request succeeds"

// Violation is a result that the model did not predict.
type Violation struct {
	Invariant Invariant
	Op        Op
	Detail    string
}

func (v *Violation) Error() string {
	return fmt.Sprintf("violated %q: %s: %s", v.Invariant, v.Op, v.Detail)
}

// Prediction is the set of acceptable results of an operation. The zero value predicts success.
type Prediction struct {
	// Commit changes the model if the operation succeeds. During generation, the result has the values given to Expect.
	Commit func(Result)
	// Attempt changes the model before Commit, and also if the operation fails.
	Attempt func()

	denied   func()      // if set, replaces Attempt for the outcome Refused
	reasons  []Invariant // why the operation must fail
	failures []Outcome   // how it may fail
	promise  Invariant   // if set, values are compared
	values   []string
	optional []string
}

// Refuse predicts that the operation fails. With several reasons, the outcome of any of them is acceptable.
func (p *Prediction) Refuse(reason Invariant, outcomes ...Outcome) {
	p.reasons = append(p.reasons, reason)
	p.Tolerate(outcomes...)
}

// Tolerate allows the operation to fail, for cases that the manual leaves open. OK allows a success without values.
func (p *Prediction) Tolerate(outcomes ...Outcome) { p.failures = append(p.failures, outcomes...) }

// Refused reports whether the operation must fail.
func (p *Prediction) Refused() bool { return len(p.reasons) > 0 }

// Expect adds values that a successful result must have. It may then have no others, except those given to Allow.
func (p *Prediction) Expect(promise Invariant, values ...string) {
	p.promise = promise
	p.values = append(p.values, values...)
}

// Allow adds values that a successful result may have.
func (p *Prediction) Allow(values ...string) { p.optional = append(p.optional, values...) }

// afterCommit adds an effect of a successful operation.
func (p *Prediction) afterCommit(effect func()) {
	commit := p.Commit
	p.Commit = func(r Result) {
		if commit != nil {
			commit(r)
		}
		effect()
	}
}

// compare returns the invariant that the result violates, if any, and the expected result.
func (p *Prediction) compare(r Result) (Invariant, string) {
	switch {
	case slices.Contains(p.failures, r.Outcome) && (r.Outcome != OK || len(r.Values) == 0):
		return "", ""
	case p.Refused():
		return p.reasons[0], fmt.Sprintf("one of %q", p.failures)
	case r.Outcome != OK && p.promise == "":
		return Accepted, string(OK)
	case p.promise == "":
		return "", ""
	}
	missing := without(p.values, r.Values)
	unexpected := without(without(r.Values, p.values), p.optional)
	if r.Outcome == OK && len(missing)+len(unexpected) == 0 {
		return "", ""
	}
	return p.promise, fmt.Sprintf("ok with %q and without %q", missing, unexpected)
}

func (p *Prediction) apply(r Result) {
	if r.Outcome == Refused && p.denied != nil {
		p.denied()
		return
	}
	if p.Attempt != nil {
		p.Attempt()
	}
	if r.Outcome == OK && p.Commit != nil {
		p.Commit(r)
	}
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}

func without(list, remove []string) []string {
	return filter(list, func(v string) bool { return !slices.Contains(remove, v) })
}

func marshal[T any](v T) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // operations and states are plain data
	}
	return data
}

// clone returns a deep copy of the exported fields of v.
func clone[T any](v T) T {
	var copied T
	if err := json.Unmarshal(marshal(v), &copied); err != nil {
		panic(err)
	}
	return copied
}
