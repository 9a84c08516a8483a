package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestProblemNamesAttributes(t *testing.T) {
	var got, want diag.Diagnostics
	r := &objectResource{kind: remoteKind}
	r.reportProblems(&got, "create", "hub", []*adminv1.ObjectProblem{
		{Field: "client_certificate", Message: "is invalid", RelatedFields: []string{"bytes_per_second", "take_over", "aws_role"}},
	})
	want.AddAttributeError(path.Root("client_cert"), "Cannot create pontoon_remote hub", "client_cert: is invalid (see bandwidth, aws_role)")
	if !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
