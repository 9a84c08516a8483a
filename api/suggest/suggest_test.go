package suggest

import "testing"

func TestForHostCompletesCommandsAndNothingElse(t *testing.T) {
	for _, c := range []struct{ host, text, want string }{
		{"r.example:5000", "see `pontoon verdict explain a@b`, or `pontoon pin list`.",
			"see `pontoon verdict explain a@b --registry r.example:5000`, or `pontoon pin list --registry r.example:5000`."},
		{"r", "makes room (pontoon tag remove, pontoon retention apply)", "makes room (pontoon --registry r tag remove, pontoon --registry r retention apply)"},
		{"r", "`pontoon access show > rules.yml`", "`pontoon --registry r access show > rules.yml`"},
		{"[::1]:5000", "run `pontoon login`", "run `pontoon login '[::1]:5000'`"},
		{"r", "`pontoon status` on the node says more", ""},
		{"r", "repository pontoon is frozen, as is team/pontoon tag v1", ""},
		{"r", "`pontoon pin list --registry other`", ""},
		{"r;reboot", "`pontoon pin list`", ""},
		{"-r", "`pontoon pin list`", ""},
		{"", "`pontoon pin list`", ""},
	} {
		if c.want == "" {
			c.want = c.text
		}
		if got := ForHost(c.text, c.host); got != c.want {
			t.Errorf("host %q:\n got %s\nwant %s", c.host, got, c.want)
		}
	}
}
