# Answers the two requests with which `predis deploy` checks Grafana, where Grafana's image is not available.
# It uses no module, because its image has only the interpreter.
socket(my $listener, 2, 1, 0) or die "socket: $!";
bind($listener, pack("S n x12", 2, 3000)) or die "bind: $!";
listen($listener, 16);
while (accept(my $client, $listener)) {
    local $/ = "\r\n\r\n";
    my $request = <$client>;
    my $status =
          $request =~ m{^GET /api/health }                              ? 200
        : $request !~ m{^Authorization: Basic }m                        ? 401
        : $request !~ m{^GET /api/dashboards/uid/predis }               ? 404
        : -e "/etc/grafana/provisioning/dashboards/predis.json"         ? 200
        :                                                                 404;
    print $client "HTTP/1.0 $status Status\r\n\r\n{}";
    close($client);
}
