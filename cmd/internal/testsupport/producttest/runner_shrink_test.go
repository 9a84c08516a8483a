package producttest

import (
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

// shrinkSteps removes operations for as long as a failure of the same class remains. It calls run at most budget times.
func shrinkSteps(ops []model.Op, failure *runFailure, budget int, run func([]model.Op) *runFailure) ([]model.Op, *runFailure) {
	ops = ops[:failure.Steps]
	try := func(candidate []model.Op) {
		if budget <= 0 || len(candidate) == len(ops) || !slices.Equal(model.ClaimSetup(candidate), model.ClaimSetup(ops)) {
			return
		}
		budget--
		if f := run(candidate); f != nil && f.Class == failure.Class {
			ops, failure = candidate[:f.Steps], f
		}
	}
	// Most failures need few features, so removing whole features makes the later runs short.
	for _, feature := range slices.Backward(model.Features()) {
		try(slices.DeleteFunc(slices.Clone(ops), func(op model.Op) bool {
			return slices.ContainsFunc(feature.Kinds, func(k model.Kind) bool { return k.Name == op.Kind })
		}))
	}
	// Later operations depend on earlier ones, so each pass starts at the end.
	for size := max(len(ops)/4, 1); ; size = max(size/2, 1) {
		before := len(ops)
		for end := len(ops); end > 0; end = min(end-size, len(ops)) {
			try(slices.Concat(ops[:max(end-size, 0)], ops[end:]))
		}
		if size == 1 && len(ops) == before {
			return ops, failure
		}
	}
}

func TestShrinkingKeepsTheClassAndTheBudget(t *testing.T) {
	var ops []model.Op
	for n := range 100 {
		ops = append(ops, model.Op{N: n})
	}
	needed, runs := []model.Op{ops[3], ops[41], ops[77]}, 0
	run := func(ops []model.Op) *runFailure {
		runs++
		steps := slices.Index(ops, needed[2]) + 1
		switch {
		case steps == 0 || !slices.Contains(ops, needed[1]):
			return nil
		case !slices.Contains(ops, needed[0]):
			return &runFailure{Class: "another", Steps: steps}
		}
		return &runFailure{Class: "original", Steps: steps}
	}
	failure := run(ops)
	if got, _ := shrinkSteps(ops, failure, 100, run); !slices.Equal(got, needed) {
		t.Errorf("got %v, want %v", got, needed)
	}
	runs = 0
	got, _ := shrinkSteps(ops, failure, 5, run)
	if runs != 5 || run(got).Class != failure.Class {
		t.Errorf("a budget of 5 gave %v in %d runs", got, runs)
	}
}

// Without the reader's rule, every pull is denied, and a check would fail for another reason.
func TestShrinkingKeepsTheSetupOfClaims(t *testing.T) {
	want := []model.Op{
		{Kind: "check-claims"},
		{Kind: "set-rule", User: model.Operator, Name: "readers", Subject: "user:" + model.Reader, Role: "viewer", Repo: "**"},
	}
	ops := append(slices.Clone(want), model.Op{Kind: "push"})
	run := func(ops []model.Op) *runFailure { return &runFailure{Steps: len(ops)} }
	if got, _ := shrinkSteps(ops, run(ops), 100, run); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
