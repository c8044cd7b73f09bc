package plan

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// The example runs Debian's fence_redfish against a controller that manages two servers.
func TestTheFenceExamplePowersOneServerOff(t *testing.T) {
	const password = `a "b" $c=#d`
	var mu sync.Mutex
	power := map[string]string{"1": "On", "2": "On"}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /redfish/v1", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Systems": {"@odata.id": "/redfish/v1/Systems"}}`)
	})
	mux.HandleFunc("GET /redfish/v1/Systems", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Members": [{"@odata.id": "/redfish/v1/Systems/1"}, {"@odata.id": "/redfish/v1/Systems/2"}]}`)
	})
	mux.HandleFunc("GET /redfish/v1/Systems/{id}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"PowerState": %q, "Actions": {"#ComputerSystem.Reset": {"target": "%s/reset"}}}`, power[r.PathValue("id")], r.URL.Path)
	})
	mux.HandleFunc("POST /redfish/v1/Systems/{id}/reset", func(_ http.ResponseWriter, r *http.Request) {
		var request struct{ ResetType string }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		power[r.PathValue("id")] = strings.TrimPrefix(request.ResetType, "Force")
	})
	controller := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if _, given, _ := r.BasicAuth(); given != password {
			http.Error(w, "{}", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	defer controller.Close()
	dir := t.TempDir()
	writeFile(t, dir+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: controller.Certificate().Raw})))

	text, err := os.ReadFile("../packaging/plans/fence.yaml")
	if err != nil {
		t.Fatal(err)
	}
	example, err := Parse(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	action := example.Stages[0].Pre[0]
	const system, right = "systems_uri=/redfish/v1/Systems/1\n", "password=" + password + "\n"
	for _, c := range []struct {
		kind, direction, options string
		succeeds                 bool
		power                    string
	}{
		{"test", "failover", right + system, true, "On On"},
		{"planned", "failover", right + system, true, "On On"},
		{"unplanned", "failback", right + system, true, "On On"},
		{"", "", right + strings.TrimSpace(system), true, "On On"},
		{"unplanned", "failover", right + system + "\ufeffipport=443\n", false, "On On"},
		{"unplanned", "failover", right + system + "ipport = 443\n", false, "On On"},
		{"unplanned", "failover", right, false, "On On"},
		{"unplanned", "failover", "password=wrong\n" + system, false, "On On"},
		{"unplanned", "failover", right + system + "action=reboot", true, "Off On"},
		{"unplanned", "failover", strings.ReplaceAll(right+system, "\n", "\r\n"), true, "Off On"},
	} {
		writeFile(t, dir+"/options", fmt.Sprintf("ip=%s\nusername=redoubt\n%s", controller.Listener.Addr(), c.options))
		script := exec.Command("../packaging/plans/scripts/"+action.Script, action.Args[0], dir+"/options")
		script.Env = []string{"PATH=/usr/bin:/bin", "REQUESTS_CA_BUNDLE=" + dir + "/ca.pem", "REDOUBT_KIND=" + c.kind, "REDOUBT_DIRECTION=" + c.direction}
		out, err := script.CombinedOutput()
		mu.Lock()
		if got := power["1"] + " " + power["2"]; got != c.power || (err == nil) != c.succeeds || strings.Contains(string(out), password) {
			t.Errorf("%+v: the servers are %s; %v: %s", c, got, err, out)
		}
		mu.Unlock()
	}
}
