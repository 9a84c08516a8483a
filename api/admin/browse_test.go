package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestListsAreFilteredByPermission(t *testing.T) {
	f := newAccessFixture(t)
	f.want("dev", "ListProjects", "", "'name':'pay'", "'repositories':'1'", "'tags':'2'", "'quota':{", "'verbs':['list','pull','push']", "!hidden")
	f.want("dev", "ListProjects", "{'name':'hidden'}", "!hidden")
	f.want("root", "ListProjects", "{'name':'empty'}", "'name':'empty'")
	f.want("root", "ListProjects", "{'order':'ORDER_NEWEST','pageSize':1}", "'name':'pay'", "nextPageToken", "!'name':'hidden'")
	f.want("root", "ListProjects", "{'name':'pay/api'}", "invalid_argument", "first component")
	f.want("root", "ListRepositories", "{'search':'AP','project':'pay'}", "pay/api", "!hidden")
	f.want("root", "ListRepositories", "{'order':'ORDER_VERSION'}", "invalid_argument", "only tags")
	f.want("root", "ListProjects", "{'order':'ORDER_VERSION'}", "invalid_argument", "only tags")
	f.want("root", "ListRepositories", "{'order':99}", "invalid_argument")

	const page = "{'repository':'pay/api','outlines':true,'pageSize':1,'order':'ORDER_OLDEST'}"
	f.want("robot", "ListTags", page, "'name':'v1'", "'outline':{", "'signed':'unsigned'", "'verbs':['list','pull','push','delete','pin']", "'tags':'2'", "!filling")
	f.want("clerk", "ListTags", page, "'name':'v1'", "!outline", "'verbs':['list','review']")
	f.serve(func(c *Config) { c.NoDelete = true })
	f.want("robot", "ListTags", page, "'push'", "!delete")
}

func TestAnImageIsDescribedByTagOrDigest(t *testing.T) {
	f := newAccessFixture(t)
	child := f.put(t, "pay/api", "child", nil, "")
	index := f.put(t, "pay/api", "index", []meta.Digest{child}, "", "v2")
	f.put(t, "pay/api", "signature", nil, "", signatureOf(index))
	f.want("socket", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'kept','repositories':['pay/**'],'tags':['v2'],'delete':['nobody']}]}}")

	f.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'v2'}", "'protections':['kept']", "'salt':'index'", "'kind':'signature'", "'verdict':{", "!indexes")
	f.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'"+child.String()+"'}", "'indexes':[{'digest':'"+index.String(), "'tags':['v2']", "!'tag':{")
	f.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'absent'}", "not_found")
	f.want("dev", "DescribeImage", "{'repository':'pay/api'}", "invalid_argument")
	f.want("dev", "ListTags", "{'repository':'pay/api'}", "'subject':'"+index.String())
	f.want("dev", "ListTags", "{'repository':'pay/api','withoutAttached':true}", "!.sig", "'protections':['kept']")
}

func TestTimeOrderNeedsUpgradeAndReportsBackfill(t *testing.T) {
	f := newAccessFixture(t)
	defer func(own *meta.Solo) { f.ledger = own }(f.ledger) // the fixture closes its own ledger
	f.ledger = oldVersionLedger(t).(*meta.Solo)
	if err := f.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(*Config) {})
	f.put(t, "pay/api", "v", nil, "", "v1")
	const newest = "{'repository':'pay/api','order':'ORDER_NEWEST'}"
	f.want("socket", "ListTags", newest, "failed_precondition", "finalize")
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}})
	f.want("socket", "ListTags", newest, "'filling':true", "!'v1'")
	f.want("socket", "ListTags", "{'repository':'pay/api'}", "!filling", "'v1'")
	for range 2 { // project sizes are measured first
		f.propose(t, &metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
	}
	f.want("socket", "ListTags", newest, "!filling", "'v1'")
}
