package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestListsShowEachCallerTheirOwnPart(t *testing.T) {
	o := newAccessFixture(t)
	o.want("dev", "ListProjects", "", "'name':'pay'", "'repositories':'1'", "'tags':'2'", "'quota':{", "'verbs':['list','pull','push']", "!hidden")
	o.want("dev", "ListProjects", "{'name':'hidden'}", "!hidden")
	o.want("root", "ListProjects", "{'name':'empty'}", "'name':'empty'")
	o.want("root", "ListProjects", "{'order':'ORDER_NEWEST','pageSize':1}", "'name':'pay'", "nextPageToken", "!'name':'hidden'")
	o.want("root", "ListProjects", "{'name':'pay/api'}", "invalid_argument", "first component")
	o.want("root", "ListRepositories", "{'search':'AP','project':'pay'}", "pay/api", "!hidden")
	o.want("root", "ListRepositories", "{'order':'ORDER_VERSION'}", "invalid_argument", "only tags")
	o.want("root", "ListProjects", "{'order':'ORDER_VERSION'}", "invalid_argument", "only tags")
	o.want("root", "ListRepositories", "{'order':99}", "invalid_argument")

	const page = "{'repository':'pay/api','outlines':true,'pageSize':1,'order':'ORDER_OLDEST'}"
	o.want("robot", "ListTags", page, "'name':'v1'", "'outline':{", "'signed':'unsigned'", "'verbs':['list','pull','push','delete','pin']", "'tags':'2'", "!filling")
	o.want("clerk", "ListTags", page, "'name':'v1'", "!outline", "'verbs':['list','review']")
	o.serve(func(c *Config) { c.NoDelete = true })
	o.want("robot", "ListTags", page, "'push'", "!delete")
}

func TestAnImageIsDescribedByTagOrDigest(t *testing.T) {
	o := newAccessFixture(t)
	child := o.put(t, "pay/api", "child", nil, "")
	index := o.put(t, "pay/api", "index", []meta.Digest{child}, "", "v2")
	o.put(t, "pay/api", "signature", nil, "", signatureOf(index))
	o.want("socket", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'kept','repositories':['pay/**'],'tags':['v2'],'delete':['nobody']}]}}")

	o.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'v2'}", "'protections':['kept']", "'salt':'index'", "'kind':'signature'", "'verdict':{", "!indexes")
	o.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'"+child.String()+"'}", "'indexes':[{'digest':'"+index.String(), "'tags':['v2']", "!'tag':{")
	o.want("dev", "DescribeImage", "{'repository':'pay/api','reference':'absent'}", "not_found")
	o.want("dev", "DescribeImage", "{'repository':'pay/api'}", "invalid_argument")
	o.want("dev", "ListTags", "{'repository':'pay/api'}", "'subject':'"+index.String())
	o.want("dev", "ListTags", "{'repository':'pay/api','withoutAttached':true}", "!.sig", "'protections':['kept']")
}

func TestTheOrderByTimeWaitsForTheUpgradeAndSaysThatItIsBeingFilled(t *testing.T) {
	o := newAccessFixture(t)
	defer func(own *meta.Solo) { o.ledger = own }(o.ledger) // the fixture closes its own ledger
	o.ledger = formerCluster(t).(*meta.Solo)
	if err := o.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	o.serve(func(*Config) {})
	o.put(t, "pay/api", "v", nil, "", "v1")
	const newest = "{'repository':'pay/api','order':'ORDER_NEWEST'}"
	o.want("socket", "ListTags", newest, "failed_precondition", "finalize")
	o.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}})
	o.want("socket", "ListTags", newest, "'filling':true", "!'v1'")
	o.want("socket", "ListTags", "{'repository':'pay/api'}", "!filling", "'v1'")
	for range 2 { // project sizes are measured first
		o.propose(t, &metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
	}
	o.want("socket", "ListTags", newest, "!filling", "'v1'")
}
