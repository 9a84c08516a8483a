package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// keysWith parses trusted keys from a text such as "a0*!/signed": ID, signs, connections, tokens.
func keysWith(t *testing.T, text string) (keys []*adminv1.TrustedKey) {
	t.Helper()
	for word := range strings.FieldsSeq(text) {
		word, tokens, _ := strings.Cut(word, "/")
		id, busy := strings.CutSuffix(word, "!")
		id, signs := strings.CutSuffix(id, "*")
		k := &adminv1.TrustedKey{Id: id, Signs: signs, Tokens: map[string]*adminv1.TokenNeed{
			"signed":  {Until: &timestamppb.Timestamp{Seconds: 60}},
			"assumed": {Until: &timestamppb.Timestamp{Seconds: 120}, Assumed: true},
			"uploads": {Until: &timestamppb.Timestamp{Seconds: 3600}, Uploads: 2},
		}[tokens]}
		if busy {
			k.Connections = 4
		}
		keys = append(keys, k)
	}
	return keys
}

func TestNextRotationStep(t *testing.T) {
	for _, c := range []struct {
		name  string
		nodes [3]string // "*": signs, "!": has connections, "?": does not respond
		want  []string
		never string
	}{
		{"at rest", [3]string{"a0*!", "a0*!", "a0*!"}, []string{"all 3 nodes trust only a0", "add a new secret"}, "remove"},
		{"one has the new", [3]string{"a0*! b1", "a0*!", "a0*!"}, []string{"b1 is trusted by n1 but not by n2 and n3", "add it there in second place"}, "safe"},
		{"all have the new", [3]string{"a0*! b1", "a0*! b1", "a0*! b1"}, []string{"all 3 nodes trust a0 and b1, a0 signs", "safe to make it sign"}, "wait"},
		{"one signs with it", [3]string{"b1*! a0!", "a0*! b1!", "a0*! b1!"}, []string{"b1 signs on n1", "a0 signs on n2 and n3", "sign on the remaining nodes"}, "remove"},
		{"all sign, not all anew", [3]string{"b1*! a0", "b1*! a0!", "b1*! a0"}, []string{"wait", "a0 (4 connections)"}, "safe to remove"},
		{"all anew", [3]string{"b1*! a0", "b1*! a0", "b1*! a0"}, []string{"b1 signs", "safe to remove it"}, "wait"},
		{"tokens last", [3]string{"b1*! a0/signed", "b1*! a0!/assumed", "b1*! a0"}, []string{"wait until 1970-01-01T00:02:00Z", "signed with a0", "stolen, do not wait"}, "safe"},
		{"uploads last", [3]string{"b1*! a0/uploads", "b1*! a0/signed", "b1*! a0"}, []string{"open uploads (2)", "1970-01-01T01:00:00Z"}, "safe"},
		{"restarted", [3]string{"a0*! b1/assumed", "a0*! b1", "a0*! b1"}, []string{"b1 is the new one: it is safe to make it sign", "before its last start: wait until"}, "safe to remove"},
		{"tokens, and one signs yet", [3]string{"b1*! a0/signed", "a0*! b1", "a0*! b1"}, []string{"sign on the remaining nodes"}, "wait"},
		{"too early", [3]string{"b1*! a0", "a0*!", "a0*!"}, []string{"b1 signs on n1", "n2 and n3 do not trust it", "immediately"}, "safe"},
		{"one is silent", [3]string{"b1*! a0", "b1*! a0", "?"}, []string{"nothing yet", "n3 did not respond"}, "safe"},
		{"silent and broken", [3]string{"b1*! a0", "a0*!", "?"}, []string{"add it there immediately"}, "safe"},
	} {
		var nodes []*adminv1.NodeTrust
		for i, text := range c.nodes {
			n := &adminv1.NodeTrust{Id: string(rune('x' + i)), Name: "n" + string(rune('1'+i))}
			if text == "?" {
				n.Error = "no answer"
			} else {
				n.Secrets = keysWith(t, text)
			}
			nodes = append(nodes, n)
		}
		got := nextRotationStep("secret", nodes, (*adminv1.NodeTrust).GetSecrets)
		for _, part := range c.want {
			if !strings.Contains(got, part) {
				t.Errorf("%s: %q lacks %q", c.name, got, part)
			}
		}
		if strings.Contains(got, c.never) {
			t.Errorf("%s: %q says %q", c.name, got, c.never)
		}
	}
}

func TestRotationWaitsForSealedValues(t *testing.T) {
	for i, want := range []string{"safe to remove", "wait: stored values (2)"} {
		keys := []*adminv1.TrustedKey{{Id: "new", Signs: true}, {Id: "old"}}
		keys[i].Sealed = 2
		if got := nextRotationStep("secret", []*adminv1.NodeTrust{{Secrets: keys}}, (*adminv1.NodeTrust).GetSecrets); !strings.Contains(got, want) {
			t.Errorf("sealed with %s: %s", keys[i].GetId(), got)
		}
	}
}
