package admin

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// warnOfAliases warns about each pattern in an admin's request that selects only aliases, because the rules of the new name apply.
// It finds the fields "repositories" and "warnings" by name, so that it covers every kind of rule.
func (i interceptor) warnOfAliases(ctx context.Context, req connect.AnyRequest, res connect.AnyResponse) {
	request, isRequest := req.Any().(proto.Message)
	response, isResponse := res.Any().(proto.Message)
	if !isRequest || !isResponse || i.ledger == nil || methodOf(ctx).verb != policy.Administer {
		return
	}
	lists := patternLists(request)
	if len(lists) == 0 {
		return
	}
	var warnings []string
	_ = viewAsCaller(ctx, i.ledger, "", func(v callerView) error { // the call has succeeded in any case
		for _, patterns := range lists {
			warnings = append(warnings, v.aliasWarnings(ctx, patterns)...)
		}
		return nil
	})
	warnings = distinct(warnings)
	addWarnings(response.ProtoReflect(), warnings[:min(len(warnings), maxProblems)])
}

// patternLists returns the patterns of each rule in a request.
func patternLists(request proto.Message) (lists [][]string) {
	_ = protorange.Options{Stable: true}.Range(request.ProtoReflect(), func(path protopath.Values) error { // this function never fails
		if m, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
			switch rule := m.Interface().(type) {
			case interface{ GetRepositories() []string }:
				lists = append(lists, rule.GetRepositories())
			case interface{ GetRepositories() string }:
				lists = append(lists, []string{rule.GetRepositories()})
			}
		}
		return nil
	}, nil)
	return lists
}

// addWarnings appends to the warnings of a response, or of the messages that it wraps.
func addWarnings(m protoreflect.Message, warnings []string) {
	if f := m.Descriptor().Fields().ByName("warnings"); f != nil {
		for _, warning := range warnings {
			m.Mutable(f).List().Append(protoreflect.ValueOfString(warning))
		}
		return
	}
	for _, value := range m.Range {
		if inner, ok := value.Interface().(protoreflect.Message); ok {
			addWarnings(inner, warnings)
		}
	}
}

// aliasWarnings reports the aliases that the patterns of one rule select in place of a repository. The View retains storage errors.
func (v callerView) aliasWarnings(ctx context.Context, patterns []string) (warnings []string) {
	for _, pattern := range patterns {
		if ctx.Err() != nil || !v.rights.Allows(policy.Review, pattern) {
			continue
		}
		aliases, _, _ := v.Aliases(repoPattern(pattern).prefix(), "", maxProblems)
		for _, alias := range aliases {
			if !repoPattern(pattern).covers(alias.GetName()) || policy.Covers(patterns, alias.GetTarget()) {
				continue
			}
			if matches, _ := v.Matches(pattern); !matches {
				warnings = append(warnings, v.aliasWarning(alias.GetName()))
			}
		}
	}
	return warnings
}

func (v callerView) aliasWarning(name string) string {
	return fmt.Sprintf("%s was renamed and is only an alias: its pulls follow the rules of %s",
		name, cmp.Or(v.ifPullable(v.Access().Resolve(name)), "the new name"))
}
