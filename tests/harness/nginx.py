"""The configuration of an nginx reverse proxy in front of a member."""

#: What surrounds nginx's `server` block: one foreground process that writes only to its directory.
NGINX = """
daemon off; master_process off; pid {directory}/pid; events {{}}
http {{
    access_log off;
    client_body_temp_path {directory}/body; proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi; uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    {server}
}}
"""
