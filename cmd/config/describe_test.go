package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestEverySettingHasADescriptionAndAType(t *testing.T) {
	all := Keys(Host{})
	for _, k := range all {
		if strings.TrimSpace(k.Doc) == "" || k.Class == "honoured" && k.Type == "" {
			t.Errorf("%s has the description %q and the type %q", k.Key, k.Doc, k.Type)
		}
	}
	for _, inList := range []string{"auth.oidc.N.people.allow", "stores.N.s3.bucket", "scan.scanners.N.url", "notifications.endpoints.N.url"} {
		if !slices.ContainsFunc(all, func(k KeyDoc) bool { return k.Key == inList }) {
			t.Errorf("%s is not listed", inList)
		}
	}
}

func TestRenamedSettingsAcceptEitherNameButNotBoth(t *testing.T) {
	for _, c := range []struct{ old, name, value string }{
		{"notifications.patience", "notifications.retrytimeout", "7h"},
		{"cluster.dead.forget", "cluster.dead.remove", "7h"},
		{"proxy.fresh", "proxy.tagttl", "7h"},
		{"proxy.stale", "proxy.maxstale", "7h"},
		{"scan.honourvex", "scan.trustvex", "team/app"},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := func(paths ...string) string {
				var entries []string
				for _, path := range paths {
					entries = append(entries, lastOf(path)+": "+c.value)
				}
				section := parentOf(c.name)
				return strings.ReplaceAll(section, ".", ": {") + ": {" + strings.Join(entries, ", ") + strings.Repeat("}", 1+strings.Count(section, "."))
			}
			variable := func(path string) string { return envName(path)[1:] + "=" + c.value }
			parse := func(body string, env ...string) (*Config, error) {
				l, err := Parse("c.yml", []byte("version: 0.1\n"+body), Host{Env: env})
				if err != nil {
					return nil, err
				}
				return l.Config, nil
			}
			unset, _ := parse("")
			want, err := parse(file(c.name))
			if err != nil || reflect.DeepEqual(want, unset) {
				t.Fatalf("the new name has no effect: %v", err)
			}
			same := [][]string{{file(c.old)}, {"", variable(c.old)}, {"", variable(c.name)}, {file(c.old), variable(c.old)}}
			both := [][]string{
				{file(c.old, c.name)}, {file(c.old), variable(c.name)}, {file(c.name), variable(c.old)}, {"", variable(c.old), variable(c.name)},
			}
			if c.old == "scan.honourvex" {
				same, both = append(same, []string{"", variable(c.old + ".0")}), append(both, []string{file(c.name), variable(c.old + ".0")})
			}
			for _, in := range same {
				if got, err := parse(in[0], in[1:]...); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%q differs from the new name in a file: %v", in, err)
				}
			}
			for _, in := range both {
				if _, err := parse(in[0], in[1:]...); err == nil || !strings.Contains(err.Error(), "keep only "+c.name) {
					t.Errorf("%q: got %v, expected a conflict", in, err)
				}
			}
			if slices.ContainsFunc(Keys(Host{}), func(k KeyDoc) bool { return k.Key == c.old }) {
				t.Errorf("%s is listed", c.old)
			}
		})
	}
}
