package anomaly

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for hosts without a time zone database

	"github.com/pontoon-registry/pontoon/meta/policy"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

type records = []*auditv1.Record

// monday is the time from which the detector reports.
var monday = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

func changed(all records, change func(int, *auditv1.Record)) records {
	for i, r := range all {
		change(i, r)
	}
	return all
}

func TestRules(t *testing.T) {
	ann, old, night := client{"ann", "t1", "10.1.2.3"}, monday.Add(-10*day), monday.Add(7*time.Hour) // 20:00 in Berlin
	from := func(c client, ip string) client { return client{c.user, c.secret, ip} }
	for name, c := range map[string]struct {
		records records
		want    string
	}{
		"at the fixed limit":  {ci.sweep(monday, 30, time.Second), ""},
		"above it":            {ci.sweep(monday, 500, time.Second), "robot:ci pulled more than 30 distinct repositories within an hour; it pulled none in the previous 28 days"},
		"spread over hours":   {ci.sweep(monday, 200, 2*time.Minute), ""},
		"across a full hour":  {ci.sweep(monday.Add(45*time.Minute), 31, time.Minute), "more than 30"},
		"one repository":      {changed(ci.sweep(monday, 1000, time.Second), func(_ int, r *auditv1.Record) { r.Repository = "a/b" }), ""},
		"HEAD":                {changed(ci.sweep(monday, 99, time.Second), func(_ int, r *auditv1.Record) { r.Action = "manifest.head" }), ""},
		"denied":              {changed(ci.sweep(monday, 99, time.Second), func(_ int, r *auditv1.Record) { r.Outcome = "refused" }), ""},
		"built-in scanner":    {changed(ci.sweep(monday, 99, time.Second), func(_ int, r *auditv1.Record) { r.Method = policy.MethodScan }), ""},
		"above the peak":      {slices.Concat(ci.sweep(old, 20, time.Second), ci.sweep(monday, 61, time.Second)), "more than 60 distinct repositories within an hour; its peak in the previous 28 days was 20"},
		"an expired peak":     {slices.Concat(ci.sweep(monday.Add(-29*day), 20, time.Second), ci.sweep(monday, 31, time.Second)), "more than 30"},
		"a second theft":      {slices.Concat(ci.sweep(monday, 500, time.Second), ci.sweep(monday.Add(day), 500, time.Second)), "more than 30|more than 90"},
		"a theft at midnight": {slices.Concat(ci.sweep(monday.Add(12*time.Hour-time.Minute), 500, time.Second), ci.sweep(monday.Add(3*day), 500, time.Second)), "more than 30|more than 90"},
		"exempt":              {append(client{"robot:trivy", "s", ""}.sweep(monday, 99, time.Second), client{"robot:trivy", "s", ""}.pull(monday, "decoys/a")), ""},
		"not the exempt kind": {client{"trivy", "s", ""}.sweep(monday, 99, time.Second), "user:trivy pulled more"},
		"decoy":               {records{ci.pull(monday, "decoys/a"), ci.pull(monday.Add(time.Hour), "decoys/a"), ci.pull(monday.Add(day), "decoys/b")}, "decoy repository decoys/a|decoys/b"},
		"outside hours":       {ann.sweep(night, 9, time.Second), "user:ann pulled 5 distinct repositories outside the allowed hours, on Monday at 20:00 CET"},
		"mostly within hours": {ann.sweep(night.Add(-10*time.Minute), 14, time.Minute), ""},
		"a robot at night":    {ci.sweep(night, 9, time.Second), ""},
		"new network":         {append(records{ci.pull(old, "a/b")}, from(ci, "10.2.0.1").sweep(monday, 3, time.Hour)...), "the secret s1 from 10.2.0.1, in the new network 10.2.0.0/16"},
		"another subnet":      {records{ci.pull(old, "a/b"), from(ci, "10.1.99.1").pull(monday, "a/b")}, ""},
		"trusted network":     {records{ci.pull(old, "a/b"), from(ci, "172.20.0.1").pull(monday, "a/b")}, ""},
		"young secret":        {records{ci.pull(monday, "a/b"), from(ci, "10.2.0.1").pull(monday.Add(day), "a/b")}, ""},
		"hosted runners":      {changed(ci.sweep(monday, 1000, 5*time.Hour), func(i int, r *auditv1.Record) { r.Ip = fmt.Sprintf("%d.%d.0.1", 20+i/200, i%200) }), ""},
		"a person travels":    {records{ann.pull(old, "a/b"), from(ann, "10.2.0.1").pull(monday, "a/b")}, ""},
		"dormant, among daily logins": {slices.Concat(
			records{ann.pull(monday.Add(-80*day), "a/b"), ann.pull(monday.Add(-61*day), "a/b")},
			changed(ann.sweep(monday.Add(-60*day), 60, day), func(i int, r *auditv1.Record) { r.Credential = fmt.Sprint("login", i) }),
			ann.sweep(monday, 2, time.Minute),
		), "user:ann pulled with the secret t1 from 10.1.2.3, after 61 days without a pull"},
	} {
		t.Run(name, func(t *testing.T) {
			rules, err := defaultRules(), error(nil)
			rules.Exempt, rules.Decoys, rules.TrustedNetworks = []string{"robot:trivy"}, []string{"decoys/**"}, []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12")}
			rules.Zone = time.FixedZone("CET", 3600)
			rules.Hours, err = ParseAllHours([]string{"Mon-Fri 07:00-20:00"})
			must(t, err)
			d := newDetector(rules, monday, nil)
			for _, r := range c.records {
				d.observe(r)
			}
			alerts, want := d.takeAlerts(), strings.FieldsFunc(c.want, func(r rune) bool { return r == '|' })
			if len(alerts) != len(want) {
				t.Fatalf("got %v, want %q", alerts, want)
			}
			for i, a := range alerts {
				if !strings.Contains(a.GetSummary(), want[i]) {
					t.Errorf("got %q, want %q", a.GetSummary(), want[i])
				}
			}
			d.windows = windows{}
			for _, r := range c.records {
				d.observe(r)
			}
			if again := d.takeAlerts(); len(again) > 0 {
				t.Errorf("reading the records again raised %v", again)
			}
		})
	}
}

func TestEvidenceQuotesNames(t *testing.T) {
	d := newDetector(Rules{Decoys: []string{"**"}, Minimum: 9}, monday, nil)
	d.observe(client{user: "foreign:o'x; $(id)"}.pull(monday, "a/b"))
	const want = `pontoon audit --actor 'foreign:o'\''x; $(id)' --repository a/b --action manifest.pull --outcome accepted --since 2026-03-02T12:00:00Z --until 2026-03-02T13:00:00Z`
	if got := d.takeAlerts()[0].GetEvidence(); got != want {
		t.Errorf("got %s", got)
	}
}

func TestEvidenceOmitsNamesThatCannotBePasted(t *testing.T) {
	for user, named := range map[string]bool{
		`user:CORP\Zoë Li`: true, "foreign:repo:*": false, "foreign:ann ": false, "user:a\u200cb": false, "user:a\u3000b": false,
	} {
		d := newDetector(Rules{Decoys: []string{"**"}, Minimum: 9}, monday, nil)
		d.observe(client{user: user}.pull(monday, "a/b"))
		if got := d.takeAlerts()[0].GetEvidence(); strings.Contains(got, "--actor") != named {
			t.Errorf("%q: got %q", user, got)
		}
	}
}

func TestHoursFollowDaylightSavingTime(t *testing.T) {
	rules, err := defaultRules(), error(nil)
	rules.Zone, err = time.LoadLocation("Europe/Berlin")
	must(t, err)
	rules.Hours, err = ParseAllHours([]string{"Mon-Fri 07:00-20:00", "Sat 22:00-03:00"})
	must(t, err)
	for text, outside := range map[string]bool{
		"2026-03-27T05:30:00Z": true, "2026-03-30T05:30:00Z": false, // 06:30 before the change, and 07:30 after it
		"2026-10-25T00:30:00Z": false, "2026-10-25T01:30:00Z": false, "2026-10-25T02:00:00Z": true, // 02:30 twice, then 03:00
	} {
		at, err := time.Parse(time.RFC3339, text)
		if must(t, err); rules.outsideHours("user:ann", at) != outside {
			t.Errorf("%s: want outside the hours = %v", text, outside)
		}
	}
}

func TestMemoryIsLimited(t *testing.T) {
	d := newDetector(defaultRules(), monday, nil)
	for i := range maxProfiles + 20 {
		d.observe(client{user: fmt.Sprint("robot:r", i)}.pull(monday.Add(time.Duration(i)), "a/b"))
	}
	for i := range maxEntries {
		d.observe(client{fmt.Sprint("robot:w", i%20), fmt.Sprint(i % 499), fmt.Sprintf("10.%d.0.1", i%251)}.pull(monday.Add(time.Second), fmt.Sprint("a/r", i)))
	}
	if len(d.profiles) != maxProfiles || d.profiles["robot:r0"] != nil || d.windows.entries != maxEntries || d.windows.overflow == "" || len(d.profiles["robot:w0"].GetSecrets()) != maxSecrets {
		t.Errorf("got %d profiles and %d entries, overflow %q", len(d.profiles), d.windows.entries, d.windows.overflow)
	}
	if d.expire(monday.Add(profileLife + day)); len(d.profiles)+len(d.windows.all)+d.windows.entries != 0 {
		t.Errorf("%d profiles and %d entries did not expire", len(d.profiles), d.windows.entries)
	}
}

func TestParseHours(t *testing.T) {
	for text, want := range map[string]string{ // whether the range contains Monday 01:00, Monday 12:00 and Sunday 12:00
		"Mon-Fri 07:00-20:00": "false true false", "Mon – Fri 7:00–20:00": "false true false", "monday-FRIDAY 7:00 - 20:00\n": "false true false",
		"00:00-24:00": "true true true", "Sun 22:00-02:00": "true false false", "Sat-Mon 12:00-13:00": "false true true",
		"Mon-Fri": "", "Mo 07:00-08:00": "", "Mon 07:00-07:00": "", "Mon 7-20": "", "": "",
	} {
		h, err := ParseHours(text)
		got := ""
		if err == nil {
			got = fmt.Sprint(h.contains(monday.Add(-11*time.Hour)), h.contains(monday), h.contains(monday.Add(-day)))
		}
		if got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}
