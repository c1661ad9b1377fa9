package admin_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/admin/admintest"
	"ursula/control/membership"
	"ursula/core/cold"
	"ursula/core/cold/repair"
)

func TestTheMemberWithTheLastGoodCopyStays(t *testing.T) {
	for name, c := range map[string]struct {
		damaged              string // members with damaged copies
		short, absent        string // members whose copies have a wrong size, or are missing
		unlisted             string // members whose missing copies are not listed yet
		down, accept, refuse bool
	}{
		"the last copy":       {damaged: "1 2 3", refuse: true},
		"with consent":        {damaged: "1 2 3", accept: true},
		"the member is dead":  {damaged: "1 2 3", down: true},
		"another good copy":   {damaged: "1 2"},
		"no good copy at all": {damaged: "1 2 3 4", refuse: true},
		"nothing to give":     {damaged: "1 2 3", absent: "4"},
		"wrong sizes":         {damaged: "1", short: "2 3", refuse: true},
		"deleted files":       {unlisted: "1 2 3", refuse: true},
		"deleted everywhere":  {unlisted: "1 2 3 4"},
		"one right size":      {short: "1 2"},
	} {
		for _, replace := range []bool{false, true} {
			cluster := admintest.New(4, 2)
			cluster.SetDown("4", c.down)
			server := httptest.NewServer(admin.New(cluster, admin.Options{
				Node: "1", Secret: func() string { return secret },
				Damage: func(context.Context) (notes []cold.DamageNote, _ error) {
					for id := range strings.FieldsSeq(c.damaged) {
						notes = append(notes, cold.DamageNote{Key: "k", Index: true, Member: id})
					}
					for id := range strings.FieldsSeq(c.absent) {
						notes = append(notes, cold.DamageNote{Key: "k", Member: id})
					}
					return notes, nil
				},
				CheckSizes: func(context.Context) (members []repair.Checked, _ error) {
					for id := range strings.FieldsSeq(c.short) {
						members = append(members, repair.Checked{Node: id, Done: true, Unhealed: []string{"k"}})
					}
					for id := range strings.FieldsSeq(c.unlisted) {
						members = append(members, repair.Checked{Node: id, Done: true, Missing: []string{"k"}})
					}
					return members, nil
				},
			}))
			var err error
			if port := client(t, server.URL).AcceptingLoss(c.accept); replace {
				_, err = port.Replace(t.Context(), "4", membership.Peer{ID: "5", Address: "127.0.0.1:5"})
			} else {
				_, err = port.Remove(t.Context(), "4")
			}
			if p := new(admin.Problem); c.refuse && !(errors.As(err, &p) && p.Code == "last-good-copy") || !c.refuse && err != nil {
				t.Errorf("%s, replace %v: %v", name, replace, err)
			}
			server.Close()
		}
	}
}
