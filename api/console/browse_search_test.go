package console

import (
	"net/url"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestSearchCoversVisibleDescriptions(t *testing.T) {
	d := newActionFixture(t)
	for name, text := range map[string]string{
		"shop/app": "Gateway for PAYMENTS", "shop/app-2": "Überweisung 支付网关", "shop/payments": "Ledger", "shop/old": "payments",
		"bank/app": "payments gateway",
	} {
		d.plain(name, "a", "v1")
		d.command(&metav1.Command{Kind: &metav1.Command_SetDescription{SetDescription: &metav1.SetDescription{Repository: name, Description: &text}}})
	}
	d.submit(d.get("/ui/delete?repository=shop/old").form("delete", "name", "shop/old"))
	d.plain("shop/old", "a new repository of the same name", "v1")
	for query, want := range map[string][]string{
		"payments": {"shop/app", "shop/payments"}, "payment gateway": {"shop/app"}, "über": {"shop/app-2"}, "网关": {"shop/app-2"},
		"gateway ledger": nil, strings.Repeat("x", 300): nil,
	} {
		d.get("/ui/?q=" + url.QueryEscape(query)).lists(want...)
	}
	d.get("/ui/projects/shop?q=payments&order=-name").lists("shop/payments", "shop/app")
	d.get("/ui/projects/shop?q=gateway&order=largest").lists("shop/app")
	seedProject(d, "shop", "Retail services")
	d.click(d.get("/ui/?q=retail"), "shop")
}
