"""Prepares a real nginx with docker/nginx.conf and a certificate of its own."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

CONFIG = (Path(__file__).parents[2] / "docker" / "nginx.conf").read_text("utf-8")
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")

needs_nginx = pytest.mark.skipif(
    NGINX is None or shutil.which("openssl") is None, reason="needs nginx and openssl (apt-get install nginx)"
)


def write_certificate(folder, certified_name):
    """Write a self-signed certificate and its key into `folder`, and return their paths."""
    key = "ec -pkeyopt ec_paramgen_curve:prime256v1"  # Chromium accepts no Ed25519 certificate
    request = f"req -x509 -newkey {key} -nodes -subj /CN=node -addext subjectAltName={certified_name}"
    files = "-keyout privkey.pem -out fullchain.pem"
    subprocess.run(["openssl", *request.split(), *files.split()], cwd=folder, check=True, capture_output=True)
    return folder / "fullchain.pem", folder / "privkey.pem"


def nginx_command(folder, site, certified_name):
    """Write the settings and `fullchain.pem` into `folder`, and return the command that runs nginx in the foreground."""
    write_certificate(folder, certified_name)
    site = re.sub(r"/etc/letsencrypt/live/[^/]+|/var/www/html|/var/log/nginx", str(folder), site)
    if "listen 443" not in site:  # the test has chosen a free port, and must open no other
        site = re.sub(r"listen \[::\].*", "", re.sub(r"(?ms)^server \{\n +listen 80;.*?^\}", "", site))
    paths = "".join(f"{name}_temp_path {folder}/{name};" for name in TEMPORARY)
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; error_log {folder}/log warn; "
        f"events {{}} http {{ access_log off; {paths}\n{site} }}"
    )
    return [NGINX, "-e", "stderr", "-p", str(folder), "-c", str(folder / "nginx.conf")]
