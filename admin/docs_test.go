package admin

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
)

func TestCurlExampleOfTheAPIPage(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../docs/reference/api.md")
	must(t, err)
	example := regexp.MustCompile("(?s)```sh\n(curl .*?--unix-socket )/run/redoubt/admin.sock(.*?)```").FindStringSubmatch(string(page))
	if example == nil {
		t.Fatal("the page has no curl example for the admin socket")
	}
	out, err := exec.Command("sh", "-c", example[1]+`"$1"`+example[2], "sh", startSite(t).socket).CombinedOutput()
	if err != nil || string(out) != `{"node":{"name":"t1"}}` {
		t.Errorf("got %q, %v", out, err)
	}
}
