package cli

import (
	"fmt"
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestReadWebhookTargetFiles(t *testing.T) {
	for file, want := range map[string]string{
		"a:1\nb:2\n": "[a:1 b:2]", "\ufeffa:1\r\n\r\nb:2\r\n": "[a:1 b:2]", "\xff\xfea\x00:\x001\x00\r\x00\n\x00": "[a:1]",
		" \r\n": "is empty", "a\x00:\x001\x00": "UTF-8", "a:\xe4": "UTF-8", strings.Repeat("a", maxWebhookFileSize+1): "at most",
	} {
		target := &adminv1.WebhookTarget{Headers: []string{"@-"}}
		err := readWebhookTarget(strings.NewReader(file), target, "")
		if got := fmt.Sprint(target.GetHeaders(), err); !strings.Contains(got, want) {
			t.Errorf("%.20q: got %s, want %s", file, got, want)
		}
	}
	if err := readWebhookTarget(nil, &adminv1.WebhookTarget{Headers: []string{"Authorization: @CANARY"}}, ""); err == nil || strings.Contains(err.Error(), "CANARY") {
		t.Errorf("a file in place of a value: %v", err)
	}
	if err := readWebhookTarget(nil, &adminv1.WebhookTarget{}, "CANARY"); err == nil || strings.Contains(err.Error(), "CANARY") {
		t.Errorf("a secret in place of its file: %v", err)
	}
}
