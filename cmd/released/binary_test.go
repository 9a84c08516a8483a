package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
)

// TestMain runs fakePontoon if the test binary is called through a link named pontoon-CHANGE.
func TestMain(m *testing.M) {
	if change, ok := strings.CutPrefix(filepath.Base(os.Args[0]), "pontoon-"); ok {
		if fakePontoon(change).Execute() != nil {
			os.Exit(2)
		}
		return
	}
	metricsTimeout = time.Millisecond // the fake has all its metrics from the start
	os.Exit(m.Run())
}

func fakeBinary(t *testing.T, change string) binary {
	self, err := os.Executable()
	must(t, err)
	link := filepath.Join(t.TempDir(), "pontoon-"+change)
	must(t, os.Symlink(self, link))
	return binary(link)
}

// fakePontoon is a small program that differs from its release by one change. Its output has the form of cmd/pontoon's.
func fakePontoon(change string) *cobra.Command {
	unless := func(c, released, changed string) string {
		if change == c {
			return changed
		}
		return released
	}
	nothing := func(*cobra.Command, []string) {}
	root := &cobra.Command{Use: "pontoon", SilenceUsage: true, Args: cobra.ArbitraryArgs, Run: nothing}
	root.PersistentFlags().StringP("output", unless("shorthand", "o", ""), "", "")
	list := &cobra.Command{Use: unless("command", "list", "show"), Aliases: []string{unless("alias", "ls", "dir")}, Run: nothing}
	list.Flags().String(unless("flag", "sort", "order"), "", "")
	list.Flags().Bool(unless("switch", "all", "every"), false, "")
	tag := &cobra.Command{Use: "tag", Args: cobra.ArbitraryArgs, Run: nothing}
	tag.AddCommand(list)

	keys := []map[string]string{{"key": "http.secret", "class": "needless"}, {"key": unless("dropped-refusal", "policy", "other"), "class": refused},
		{"key": unless("setting", "gc.grace", "gc.wait"), "class": unless("refused-setting", unless("ignored-setting", honoured, "needless"), refused)}}
	accepted := keys[2]["key"]
	if change == "hidden" { // everything gets a new name, and the old name stays as a hidden alias
		tag.Use, tag.Aliases, list.Hidden = "label", []string{"tag"}, true
		_ = errors.Join(list.Flags().MarkHidden("sort"), list.Flags().MarkDeprecated("all", "use --every"))
		keys[2]["key"] = "gc.wait"
	}
	check := &cobra.Command{Use: "check", RunE: func(cmd *cobra.Command, _ []string) error {
		text, err := os.ReadFile(cmd.Flag("config").Value.String())
		var c map[string]map[string]string
		if section, key, _ := strings.Cut(accepted, "."); err == nil && yaml.Unmarshal(text, &c) == nil && c[section][key] != "" {
			return errors.New("expected a duration")
		}
		return errors.New("unknown key")
	}}
	check.Flags().String("config", "", "")
	config := &cobra.Command{Use: "config"}
	config.AddCommand(check, &cobra.Command{Use: "keys", RunE: func(*cobra.Command, []string) error { return json.NewEncoder(os.Stdout).Encode(keys) }})

	root.AddCommand(tag, config, &cobra.Command{Use: "serve", RunE: func(_ *cobra.Command, args []string) error { return fakeServe(args[0], unless) }})
	return root
}

func fakeServe(file string, unless func(change, released, changed string) string) error {
	var c struct {
		HTTP struct {
			Addr  string
			Debug struct{ Addr string }
		}
		Cluster struct{ DataDir string }
	}
	text, err := os.ReadFile(file)
	if err := errors.Join(err, yaml.Unmarshal(text, &c), os.Mkdir(c.Cluster.DataDir, 0o700)); err != nil {
		return err
	}
	respond := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status); fmt.Fprint(w, body) }
	}
	registry, debug, socket := http.NewServeMux(), http.NewServeMux(), http.NewServeMux()
	registry.Handle("/v2/", respond(http.StatusNotFound, `{"errors": [{"code": "UNSUPPORTED"}]}`))
	registry.Handle("GET /v2/_catalog", respond(http.StatusOK, "{}"))
	registry.Handle("GET /v2/{name}/_oci/"+unless("extension", "tag-history", "history")+"/{tag}", respond(http.StatusNotFound, `{"errors": [{"code": "NAME_UNKNOWN"}]}`))
	debug.Handle(unless("method", "GET", "PUT")+" /readyz", respond(http.StatusOK, ""))
	debug.Handle("GET /metrics", respond(http.StatusOK,
		unless("metric", "pontoon_up", "pontoon_alive")+" 1\npontoon_pulls_total{code=\"200\","+unless("label", "method", "verb")+"=\"get\"} 1\n"))
	socket.Handle("POST /admin.Tags/"+unless("procedure", "List", "Show"), respond(http.StatusUnsupportedMediaType, ""))
	l, err := net.Listen("unix", filepath.Join(c.Cluster.DataDir, "pontoon.sock"))
	if err != nil {
		return err
	}
	d, err := net.Listen("tcp", c.HTTP.Debug.Addr)
	if err != nil {
		return err
	}
	go http.Serve(l, socket)
	go http.Serve(d, debug)
	return http.ListenAndServe(c.HTTP.Addr, registry)
}

func TestChangesInTheBinaryAreDetected(t *testing.T) {
	released := fakeBinary(t, "released")
	for change, missing := range map[string]string{
		"none": "", "hidden": "", "dropped-refusal": "",
		"command":         "command: pontoon tag list",
		"alias":           "command: pontoon tag ls",
		"flag":            "flag: pontoon tag list --sort",
		"switch":          "flag: pontoon tag list --all",
		"shorthand":       "flag: pontoon tag list -o",
		"setting":         "setting: gc.grace",
		"refused-setting": "setting: gc.grace",
		"ignored-setting": "setting: gc.grace",
		"extension":       "route: GET /v2/app/_oci/tag-history/",
		"method":          "route: GET /readyz on the debug listener",
		"procedure":       "route: POST /admin.Tags/List on the socket listener",
		"metric":          "metric: pontoon_up",
		"label":           "metric: pontoon_pulls_total{method}",
	} {
		t.Run(change, func(t *testing.T) {
			current := fakeBinary(t, change)
			commands, flags, err := compareCommands(t.Context(), released, current)
			must(t, err)
			settings, err := compareSettings(t.Context(), released, current)
			must(t, err)
			nodes, err := compareNodes(t.Context(), released, current, []string{"/_oci/tag-history", "/readyz", "/admin.Tags/List", "/etc/pontoon"})
			must(t, err)
			expectMissing(t, missing, commands, flags, settings, nodes.routes, nodes.metrics)
		})
	}
}

func TestAChangedExitCodeIsDetected(t *testing.T) {
	for change, missing := range map[string]string{"none": "", "switch": "exit code: 0 of `pontoon tag list --all`"} {
		r := result{kind: "exit code"}
		must(t, script{t.TempDir()}.repeat(t.Context(), fakeBinary(t, change), []exit{{"tag list --all", 0}}, &r))
		expectMissing(t, missing, r)
	}
}

func TestCommandsAreListedUnderAnyHeading(t *testing.T) {
	const help = "Usage:\n  pontoon [command]\n\nExamples:\n  pontoon serve\n\nGetting started:\n  demo  Run\n\n" +
		"All commands:\n  First steps:  demo serve\n  Images:       tag\n\n" +
		"Additional Commands:\n  help  Help\n\nFlags:\n  -h, --help\n\nAdditional help topics:\n  pontoon upgrade\n"
	if got := strings.Join(listedCommands(help), " "); got != "demo help serve tag" {
		t.Errorf("got %q, want demo, help, serve and tag", got)
	}
}
