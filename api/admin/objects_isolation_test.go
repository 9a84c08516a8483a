package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func exemptionTerms() string {
	return "'id':'CVE-1','reason':'unused','until':'" + time.Now().AddDate(0, 1, 0).UTC().Format(time.RFC3339) + "'"
}

// numbered returns n copies of a text, in which # is replaced by their number.
func numbered(n int, text string) string {
	var all []string
	for i := range n {
		all = append(all, strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return strings.Join(all, ",")
}

func TestOneProjectDoesNotBlockAnother(t *testing.T) {
	const (
		freeze      = "{'repositories':'pay/**','reason':'r','ttl':'60s'}"
		description = "{'name':'pay/api','description':{'description':'old'}}"
		signer      = "{'name':'pay/k#','signer':{'key':{'pem':'x'}}}"
	)
	exemption, web := "{'name':'pay/e#','exemption':{"+exemptionTerms()+"}}", projectObject("web")
	another := func(object string) string { return strings.Replace(object, "#", "new", 1) }
	for name, c := range map[string]struct{ before, method, byHand, after string }{
		"frozen and changed": {description, "SetFreeze", freeze, strings.Replace(description, "old", "new", 1)},
		"frozen and pruned":  {description, "SetFreeze", freeze, web},
		"all signers":        {web, "ApplyObjects", objectsOf("", numbered(64, signer)), numbered(50, strings.Replace(signer, "k#", "n#", 1))},
		"all exemptions":     {web, "ApplyObjects", objectsOf("", numbered(500, exemption)), another(exemption)},
		"secret in use": {
			web, "ApplyObjects", objectsOf("", robotObject("pay/own", robotSecret(1))), robotObject("pay/ci", robotSecret(1)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			f.want("root", "ApplyObjects", objectsOf("", c.before, ruleObject("departed", "user:clerk", "hidden/**")), "'changes'")
			f.want("lead", c.method, c.byHand)
			f.want("root", "ApplyObjects", "{'source':'pay/default','release':true}") // as if the objects were created by hand
			f.want("root", "ApplyObjects", objectsOf(skipping, c.after), "'skippedCode'")
			f.wantAccess("user:clerk", "pull", "hidden/app", notAllowed)
		})
	}
}

func TestALostProjectDoesNotBlockAnother(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", projectObject("web"), memberObject("web/user:dev", "admin")))
	f.want("dev", "SetProjectMember", member("web", "user:lead", "admin"))
	f.want("dev", "RemoveProjectMember", member("web", "user:lead", ""))
	res, err := f.objectClient(f.ledger).apply("lead",
		objectsOf(skipping, robotObject("web/ci", ""), projectObject("hidden"), robotObject("hidden/ci", ""), robotObject("pay/ci", "")))
	if err != nil || len(res.GetChanges()) != 1 || len(res.GetSkipped().GetProblems()) != 3 {
		t.Errorf("got %v, %v", res, err)
	}
}

func TestAnOptionThatAnOldClientOmitsIsNamed(t *testing.T) {
	const gate = "'repositories':['**'],'severity':'SEVERITY_HIGH','refusePulls':true"
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", "{'name':'g','vulnerabilityRule':{'allowPushes':true,"+gate+"}}"), "!loses")
	f.want("root", "ApplyObjects", objectsOf(dry+",", "{'name':'g','vulnerabilityRule':{"+gate+"}}"), "loses the option")
	f.want("root", "SetVerdictPolicy", "{'revision':1,'preview':true,'policy':{'gates':[{'name':'g',"+gate+"}]}}", "allow_pushes")
}

func TestAnExpiredEntryEndsOnlyItsOwnExemption(t *testing.T) {
	const expired = "{'name':'pay/xz','exemption':{'id':'CVE-1','reason':'unused','until':'2000-01-01T00:00:00Z'}}"
	valid := "{'name':'pay/xz','exemption':{" + exemptionTerms() + "}}"
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", valid))
	f.want("root", "ApplyObjects", objectsOf("", expired), "invalid_argument")
	f.want("root", "ApplyObjects", objectsOf(skipping, expired, valid), "!OBJECT_ACTION_DELETE")
	f.want("root", "ApplyObjects", objectsOf(skipping+takingOver+"'source':'other',", expired), noChanges, "stays in effect", "!skipped")
	f.want("auditor", "ApplyObjects", objectsOf(skipping+dry+",'review':true,", expired), "OBJECT_ACTION_DELETE")

	byTeam := strings.Replace(valid, "xz", "team", 1)
	f.want("lead", "ApplyObjects", objectsOf("", byTeam))
	f.want("root", "ApplyObjects", objectsOf("'skipConflicts':true,", expired, byTeam), "OBJECT_ACTION_DELETE", "'skippedCode'")
}

func TestAVulnerabilityRuleWaitsForItsExemption(t *testing.T) {
	const gate = "{'name':'pay/g','vulnerabilityRule':{'repositories':['pay/**'],'severity':'SEVERITY_HIGH','refusePulls':true}}"
	exemption := "{'name':'pay/e#','exemption':{" + exemptionTerms() + "}}"
	f := newAccessFixture(t)
	f.want("lead", "ApplyObjects", objectsOf("", numbered(500, exemption)))
	f.want("root", "ApplyObjects", objectsOf(skipping, gate, strings.Replace(exemption, "#", "new", 1)), noChanges, "depends on the skipped")
}
