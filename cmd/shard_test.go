package cmd_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryItemIsInExactlyOneShard(t *testing.T) {
	// Reading the script makes go test repeat this test after the script changes.
	if _, err := os.ReadFile("../.ci/shard"); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := map[string]string{
		"a_test.go": "func TestMain(m *testing.M) {}\nfunc TestA(t *testing.T) {}\nfunc TestAB(t *testing.T) {}\nfunc helper() {}\n",
		"b_test.go": "func TestSkipped(t *testing.T) {}\nfunc FuzzB(f *testing.F) {}\nfunc Example() {}\n",
		"c_test.go": "//test:m\nfunc BenchmarkA() {}\n//test:m\nfunc BenchmarkB() {}\n//test:m\nfunc BenchmarkC() {}\n",
		"f.patch":   "Run: other\n",
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		files[name+".patch"] = "Run: same\n"
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	word := regexp.MustCompile(`\w+`)
	for want, args := range map[string][]string{
		"a b c d":                          {"words", "c", "a", "b", "c", "d"},
		"Example FuzzB TestA TestAB":       {"tests", dir, "^(TestSkipped)$"},
		"BenchmarkA BenchmarkB BenchmarkC": {"marked", "m", dir},
		"a b c d e f":                      {"exhibits", dir},
	} {
		for n := 1; n <= 3; n++ {
			var got []string
			for k := 1; k <= n; k++ {
				lines := outputLines(t, ".ci/shard", append([]string{fmt.Sprintf("%d/%d", k, n)}, args...)...)
				got = append(got, word.FindAllString(strings.Join(lines, " "), -1)...)
			}
			slices.Sort(got)
			if strings.Join(got, " ") != want {
				t.Errorf("%d shards of %s select %v, want %s", n, args[0], got, want)
			}
		}
	}
}

func TestAnEmptyOrInvalidShardFails(t *testing.T) {
	for _, shard := range []string{"4/4", "3/2", "0/2", "1/0", "2", ""} {
		out, err := exec.CommandContext(t.Context(), "../.ci/shard", shard, "words", "a", "b", "c").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "shard") {
			t.Errorf("shard %q: error %v, output %q, want a failure with a message", shard, err, out)
		}
	}
}
