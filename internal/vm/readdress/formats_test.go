package readdress

import (
	"errors"
	"regexp"
	"strings"
	"testing"
)

const testRules = `subnet.10.0.0.0/24=172.16.4.0/22 gateway.10.0.0.1=172.16.7.254 dns.10.0.0.2=192.0.2.53 address.10.5.0.1=10.6.0.1
	subnet.2001:db8:1::/64=2001:db8:200::/56 subnet.10.9.0.0/24=10.8.0.0/28`

// In these files, «OLD»NEW» marks what must change.
var marked = regexp.MustCompile(`«(.*?)»((?s).*?)»`)

var samples = []struct {
	name  string
	parse func(string) parsed
	text  string
}{
	{"ifupdown", parseInterfaces, `# was 10.0.0.7
auto eth0
iface eth0 inet static
	netmask «255.255.255.0»255.255.252.0»
	address «10.0.0.10»172.16.4.10»
	network «10.0.0.0»172.16.4.0»
	broadcast «10.0.0.255»172.16.7.255»
	gateway «10.0.0.1»172.16.7.254»
	hwaddress ether 02:00:00:00:00:01
	dns_nameservers «10.0.0.2»192.0.2.53» \
		«10.0.0.1»172.16.4.1» 8.8.8.8
	post-up ip route add 10.50.0.0/16 via «10.0.0.1»172.16.7.254» src «10.0.0.10»172.16.4.10»
	post-up ip route add «10.0.0.0/24»172.16.4.0/22» dev eth0 table 7; ip route add 10.0.0.0/8 dev eth0
	up route add -net «10.0.0.0»172.16.4.0» netmask «255.255.255.0»255.255.252.0» gw «10.0.0.3»172.16.4.3»
	up ip addr add «10.0.0.11/24»172.16.4.11/22» brd «10.0.0.255»172.16.7.255» dev eth0
	up ifconfig eth0:1 «10.0.0.13»172.16.4.13» netmask «255.255.255.0»255.255.252.0» broadcast «10.0.0.255»172.16.7.255»
	up /sbin/ip -4 a add dev eth0 «10.0.0.14/24»172.16.4.14/22»
	pre-up iptables-restore </etc/fw-10.0.0.10 /etc/10.0.0.10 110.0.0.10
iface eth0 inet6 static
	address «2001:DB8:1:0::7»2001:db8:200::7»
	netmask «64»56»
	gateway fe80::1
iface eth1 inet static
	address «10.5.0.1»10.6.0.1»/24
iface eth2 inet static
	address 10.5.0.10
	netmask 255.255.255.0
iface eth3 inet static
	address «10.0.0.12»172.16.4.12/22»
`},
	{"keyfile", parseKeyfile, `[connection]
id=10.0.0.7
[bond]
arp_ip_target=«10.0.0.1»172.16.7.254»
[ipv4]
address1=«10.0.0.7/24,10.0.0.1»172.16.4.7/22,172.16.7.254»
addresses2=«10.0.0.8;24;10.0.0.1»172.16.4.8;22;172.16.7.254»;
address3 = «10.0.0.9»172.16.4.9/22»
dns=«10.0.0.2»192.0.2.53»;8.8.8.8;«10.0.0.1»172.16.4.1»;
route1=10.50.0.0/16,«10.0.0.3»172.16.4.3»,100
routing-rule1=priority 5 from «10.0.0.0/24»172.16.4.0/22» table 7
[ipv6]
address1=«2001:db8:1::7/64»2001:db8:200::7/56»
gateway=«2001:db8:1::1»2001:db8:200::1»
`},
	{"ifcfg", parseIfcfg, `NAME="10.0.0.7"
IPADDR="«10.0.0.7»172.16.4.7»"
PREFIX=«24»22»
NETMASK='«255.255.255.0»255.255.252.0»'
IPADDR1=10.5.0.10
PREFIX1=24
IPADDR2=«10.0.0.8»172.16.4.8»
GATEWAY=«10.0.0.1»172.16.7.254»
DNS1=«10.0.0.2»192.0.2.53»
IPV6ADDR_SECONDARIES="«2001:db8:1::7/64 2001:db8:1::8»2001:db8:200::7/56 2001:db8:200::8/56»"
IPV6_DEFAULTGW=«2001:db8:1::1»2001:db8:200::1»%eth0«»
PREFIX2=22
»`},
	{"routes of ifcfg", parseIfcfg, `«10.0.0.0/24»172.16.4.0/22» dev eth0 table 7
default via «10.0.0.1»172.16.7.254»
ADDRESS0=«10.0.0.0»172.16.4.0»
NETMASK0=«255.255.255.0»255.255.252.0»
GATEWAY0=«10.0.0.3»172.16.4.3»
`},
	{"networkd", parseNetworkd, "[Network]\r\nAddress=«10.0.0.7/24»172.16.4.7/22»\r\n" + `;Address=10.0.0.8/24
DNS=«10.0.0.2»192.0.2.53»:53#ns.example [«2001:db8:1::53»2001:db8:200::53»]:53
[Address]
Broadcast=«10.0.0.255»172.16.7.255»
Address = «10.0.0.9/24»172.16.4.9/22»
[Address]
Address=10.5.0.10/24
Broadcast=10.5.0.255
[Route]
Destination=0.0.0.0/0
Gateway=«10.0.0.1»172.16.7.254»
`},
	{"netplan in block style", parseNetplan, `network:
  ethernets:
    eth0:
      nameservers:
        addresses:
        - «10.0.0.2»192.0.2.53» # not 10.0.0.3
        - «10.0.0.1»172.16.4.1»
      addresses:
        - «10.0.0.7/24»172.16.4.7/22»:
            label: eth0:1
        - '«2001:db8:1::7/64»2001:db8:200::7/56»'
      gateway4: «10.0.0.1»172.16.7.254»
      routes:
        - to: «10.0.0.0/24»172.16.4.0/22»
          via: "«10.0.0.1»172.16.7.254»"
`},
	{"netplan in flow style", parseNetplan, `{"network": {"ethernets": {"eth0": {"addresses":["«10.0.0.7/24»172.16.4.7/22»",«10.0.0.8/24»172.16.4.8/22»],
  routes: [{to: default, via: «10.0.0.1»172.16.7.254»}], "nameservers" : {addresses : [«10.0.0.1,10.0.0.2»172.16.4.1,192.0.2.53»]}}}}}`},
	{"resolv.conf", parseResolvConf, "; nameserver 10.0.0.2\nnameserver «10.0.0.2»192.0.2.53»\nnameserver 127.0.0.53\nsortlist 10.0.0.0\n"},
}

func TestNetworkFilesAreRewritten(t *testing.T) {
	rules := mustParse(t, testRules)
	for _, s := range samples {
		old, want := marked.ReplaceAllString(s.text, "$1"), marked.ReplaceAllString(s.text, "$2")
		if got, err := rules.rewrite(old, s.parse(old).settings); got != want || err != nil {
			t.Errorf("%s: %v\n%s\nwant\n%s", s.name, err, got, want)
		}
	}
}

func TestAnAddressThatDoesNotFitStays(t *testing.T) {
	const old = "[Network]\nAddress=10.9.0.20/24\nAddress=10.9.0.2/24\n"
	got, err := mustParse(t, testRules).rewrite(old, parseNetworkd(old).settings)
	if got != "[Network]\nAddress=10.9.0.20/24\nAddress=10.8.0.2/28\n" || !errors.Is(err, ErrNoRoom) {
		t.Errorf("%q, %v", got, err)
	}
}

func FuzzNetworkFiles(f *testing.F) {
	for i, s := range samples {
		f.Add(uint8(i), marked.ReplaceAllString(s.text, "$1"))
	}
	rules := mustParse(f, testRules)
	f.Fuzz(func(t *testing.T, format uint8, text string) {
		parse := samples[int(format)%len(samples)].parse
		settings := parse(text).settings
		if same, err := (Rules{}).rewrite(text, settings); same != text || err != nil {
			t.Fatalf("without rules: %q, %v", same, err)
		}
		got, err := rules.rewrite(text, settings)
		for _, s := range parse(got).settings {
			if err == nil && s.role == roleOwn && strings.HasPrefix(s.prefix.String(), "10.0.0.") {
				t.Fatalf("%s remains in %q", s.prefix, got)
			}
		}
		for _, p := range mentioned(text) {
			if !p.IsValid() || p != p.Masked() {
				t.Fatalf("%q mentions %s", text, p)
			}
		}
	})
}
