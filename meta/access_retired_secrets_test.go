package meta

import (
	"crypto/sha256"
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	raiseTo11     = `raise_version {version: 11}`
	createRobotCI = `set_project_robot {project: "a" robot {name: "ci" role: "developer"}}`
	deleteRobotCI = `set_project_robot {project: "a" robot {name: "ci"} edit: ENTRY_EDIT_DELETE}`
	revokeRobotCI = `revoke_secret {subject: "robot:a/ci"}`
)

func issueTo(robot, secret, options string) string {
	return fmt.Sprintf(`issue_secret {subject: "robot:%s" secret {sha256: %+q} %s}`, robot, sha256.Sum256([]byte(secret)), options)
}

// newRobotTimeline has version 10, the robot a/ci with the secret "leaked", and the robot b/other.
func newRobotTimeline(t *testing.T) timeline {
	l := newProjectTimeline(t)
	l.do(createRobotCI, issueTo("a/ci", "leaked", ""), `create_project {project: "b"}`, `set_project_robot {project: "b" robot {name: "other"}}`)
	return l
}

func TestEndedRobotSecretCannotBeIssuedAgain(t *testing.T) {
	evicted := []string{raiseTo11}
	for i := range MaxSecrets + 1 {
		evicted = append(evicted, issueTo("a/ci", fmt.Sprint(i), "revoke_others: true"))
	}
	for name, commands := range map[string][]string{
		"robot exists":               {raiseTo11, revokeRobotCI},
		"robot deleted":              {raiseTo11, revokeRobotCI, deleteRobotCI},
		"project deleted":            {raiseTo11, revokeRobotCI, `delete_project {project: "a"}`},
		"rotated with an overlap":    {raiseTo11, issueTo("a/ci", "new", "others_expire: 9000000000000000000"), deleteRobotCI},
		"row evicted":                evicted,
		"revoked before the upgrade": {revokeRobotCI, raiseTo11},
		"rotated before the upgrade": {issueTo("a/ci", "new", "others_expire: 9000000000000000000"), raiseTo11, deleteRobotCI},
		"deleted before the upgrade": {revokeRobotCI, deleteRobotCI, raiseTo11},
	} {
		t.Run(name, func(t *testing.T) {
			l := newRobotTimeline(t)
			restored := l.back(commands...)
			l.expect(metav1.Kind_KIND_INVALID, issueTo("b/other", "leaked", ""))
			restored.expect(metav1.Kind_KIND_INVALID, issueTo("b/other", "leaked", ""))
			restored.expect(metav1.Kind_KIND_CONFLICT, raiseTo11) // an older release would ignore the revocation
		})
	}
}

func TestValidSecretOfADeletedRobotCanBeIssuedAgain(t *testing.T) {
	newRobotTimeline(t).do(raiseTo11, deleteRobotCI, createRobotCI, issueTo("a/ci", "leaked", ""))
}

func TestRevocationEndsEveryCopyOfASecret(t *testing.T) {
	for name, commands := range map[string][]string{
		"shared by two robots":          {issueTo("b/other", "leaked", ""), raiseTo11, revokeRobotCI},
		"issued again under version 10": {revokeRobotCI, deleteRobotCI, issueTo("b/other", "leaked", ""), raiseTo11},
	} {
		l := newRobotTimeline(t)
		l.do(commands...)
		v := l.View()
		row, err := v.Access().Secret("robot:b/other", SecretID(sha256.Sum256([]byte("leaked"))))
		v.Close()
		if row.GetRevoked() == nil {
			t.Errorf("%s: got %v, %v, expected a revoked secret", name, row, err)
		}
	}
}
