package admin

import "testing"

func TestRevokingAPlatformNamesItsIndex(t *testing.T) {
	f := newTrashFixture(t)
	index, platform := f.pushSigned("a", "amd64")
	const revoke = "{'revocation':{'what':'image','repositories':'**','reason':'backdoor','id':'"
	f.want("root", "SetRevocation", revoke+platform.String()+"'}}", app+"@"+index.String())
	f.want("root", "SetRevocation", revoke+index.String()+"'}}", "!warnings")
}
